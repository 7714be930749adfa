//! The program in the helper container.

use super::channel::{self, Frame, Sender};
use super::streams::Streams;
use crate::platforms::containers::site::Site;
use std::io::{Read, Write};
use std::thread;

/// Serves the controller until the input ends or fails. Then ends all faults.
pub fn serve(mut input: impl Read, output: impl Write + Send + 'static) {
    crate::process::allow_open_files();
    let site = Site::default();
    let sender = Sender::new(output);
    let streams = Streams::new(sender.clone());

    // Each request has a thread, because one may wait for the repair that another brings.
    thread::scope(|scope| {
        while let Ok((frame, number, bytes)) = channel::receive(&mut input) {
            if frame != Frame::Message {
                streams.receive(frame, number, bytes);
                continue;
            }

            let site = &site;
            let sender = &sender;
            scope.spawn(move || {
                let request = serde_json::from_slice(&bytes).map_err(Into::into);
                let answer = request.and_then(|request| site.execute(request)).map_err(|why| why.to_string());
                sender.send(Frame::Message, number, &serde_json::to_vec(&answer).unwrap_or_default());
            });
        }
        site.release();
    });

    // A request that was in progress may have begun another pause.
    site.release();
}
