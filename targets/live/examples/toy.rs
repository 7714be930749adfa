//! The toy system for this crate's tests: every node stores one number, and n1 is the leader.
//!
//! `toy n2 READY PARENT ADDRESS PORT PORT PORT PEER…`; clients send `read` or `write N`. Writing 666 makes
//! the node exit, 777 is never answered, and after 888 the node needs ever more memory.

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

static NUMBER: AtomicI64 = AtomicI64::new(0);

/// The command line of the agent.
#[derive(clap::Parser)]
enum Deployed {
    Agent(agent::AgentArgs),
}

fn main() -> std::io::Result<()> {
    let args: Vec<String> = std::env::args().collect();
    // On remote hosts this program is deployed as the agent, too.
    match args.get(1).map(String::as_str) {
        Some("agent") => {
            let Deployed::Agent(agent) = <Deployed as clap::Parser>::parse();
            std::process::exit(i32::from(agent::run(&agent) != std::process::ExitCode::SUCCESS));
        }
        Some("--version") => return writeln!(std::io::stdout(), "toy"),
        _ => {}
    }
    let [_, me, ready, parent, listen, ours @ ..] = &args[..] else {
        eprintln!("usage: toy NODE READY PARENT ADDRESS PORT PORT PORT PEER…");
        std::process::exit(2);
    };
    set_pdeathsig(Signal::SIGKILL)?;
    if nix::unistd::getppid().to_string() != *parent {
        std::process::exit(1);
    }
    let (ports, peers) = ours.split_at_checked(3).expect("three ports");
    for peer in peers {
        let (peer, again, socket) = (peer.clone(), peer.clone(), UdpSocket::bind(format!("{listen}:0"))?);
        thread::spawn(move || chatter(&peer));
        thread::spawn(move || send_heartbeats(&socket, &again));
    }
    let open = |port: &String| TcpListener::bind(format!("{listen}:{port}")).expect("a port");
    let [peers, clients, control] = [0, 1, 2].map(|endpoint| open(&ports[endpoint]));
    let address = |listener: &TcpListener| listener.local_addr().expect("an address").to_string();
    let endpoints = [address(&peers), address(&clients), address(&control)].join("\n");
    let leads = me == "n1";
    thread::spawn(move || {
        each(&peers, |mut peer| std::io::copy(&mut peer, &mut std::io::sink()).map(|_| ()))
    });
    thread::spawn(move || each(&control, move |mut asker| asker.write_all(&[u8::from(leads)])));
    std::fs::write(format!("{ready}.draft"), endpoints)?;
    std::fs::rename(format!("{ready}.draft"), ready)?;
    each(&clients, move |client| serve(&client, leads));
    Ok(())
}

fn each(listener: &TcpListener, serve: impl Fn(TcpStream) -> std::io::Result<()> + Copy + Send + 'static) {
    for stream in listener.incoming().flatten() {
        thread::spawn(move || serve(stream));
    }
}

/// Sends one-byte messages to a peer all the time.
fn chatter(peer: &str) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(peer) {
            while stream.write_all(&[0, 0, 0, 1, 42]).is_ok() {
                thread::sleep(Duration::from_millis(5));
            }
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Sends datagrams to a peer all the time. TCP falls silent on a link that has a fault.
fn send_heartbeats(socket: &UdpSocket, peer: &str) {
    loop {
        let _lost = socket.send_to(&[42], peer);
        thread::sleep(Duration::from_millis(20));
    }
}

/// Takes 64 KiB more memory every 20 ms, for a minute.
fn grow() {
    for _ in 0..3000 {
        std::hint::black_box(vec![1_u8; 64 << 10].leak());
        thread::sleep(Duration::from_millis(20));
    }
}

fn serve(client: &TcpStream, leads: bool) -> std::io::Result<()> {
    let mut answers = client;
    for line in BufReader::new(client).lines() {
        let line = line?;
        match line.strip_prefix("write ").map(str::parse::<i64>) {
            Some(Ok(888)) => {
                thread::spawn(grow);
                answers.write_all(b"done\n")?;
            }
            _ if !leads => answers.write_all(b"redirect n1\n")?,
            Some(Ok(666)) => {
                eprintln!("exit requested by a write of 666");
                std::process::exit(3);
            }
            Some(Ok(777)) => {}
            Some(Ok(number)) => {
                NUMBER.store(number, Ordering::SeqCst);
                answers.write_all(b"done\n")?;
            }
            _ => answers.write_all(format!("{}\n", NUMBER.load(Ordering::SeqCst)).as_bytes())?,
        }
    }
    Ok(())
}
