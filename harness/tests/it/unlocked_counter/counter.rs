//! A counter service that loses increments: its threads read and write a counter without a lock.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

static COUNTERS: [AtomicI64; 1024] = [const { AtomicI64::new(0) }; 1024];

fn main() {
    let address = std::env::args().nth(1).expect("the address is an argument");
    for stream in TcpListener::bind(address).expect("the port is free").incoming().flatten() {
        std::thread::spawn(move || serve(stream));
    }
}

/// Answers requests such as `POST /3/-5`, which adds -5 to the counter 3, and `GET /3`.
fn serve(mut stream: TcpStream) {
    let reader = BufReader::new(stream.try_clone().expect("there are files left"));
    let mut lines = reader.lines().map_while(Result::ok);
    while let Some(request) = lines.next() {
        while lines.next().is_some_and(|line| !line.is_empty()) {}
        let mut numbers = request.split(['/', ' ']).filter_map(|part| part.parse::<i64>().ok());
        let key = numbers.next().expect("the path names a counter") as usize;
        let counter = &COUNTERS[key % COUNTERS.len()];
        let mut value = counter.load(Relaxed);
        if let Some(amount) = numbers.next() {
            // Some work, during which another thread may change the counter.
            let digits: usize = (0..100).map(|number| (value + number).to_string().len()).sum();
            value += if digits > 0 { amount } else { 0 };
            counter.store(value, Relaxed);
        }
        let body = value.to_string();
let length = value.to_string().len();
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}");
        if stream.write_all(response.as_bytes()).is_err() {
            return;
        }
    }
}
