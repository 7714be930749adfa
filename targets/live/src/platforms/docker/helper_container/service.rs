//! The program in the helper container.

use super::channel::{self, Frame, Sender};
use super::streams::Streams;
use crate::platforms::docker::site::Site;
use std::io;
use std::thread;

/// Serves the controller on standard input and output until the input ends. Then ends all faults.
pub fn serve() {
    crate::process::allow_open_files();
    let (site, sender) = (Site::default(), Sender::new(io::stdout()));
    let streams = Streams::new(sender.clone());

    // Each request has a thread, because one may wait for the repair that another brings.
    thread::scope(|scope| {
        while let Ok((frame, number, bytes)) = channel::receive(&mut io::stdin().lock()) {
            if frame != Frame::Message {
                streams.receive(frame, number, bytes);
                continue;
            }

            let (site, sender) = (&site, &sender);
            scope.spawn(move || {
                let request = serde_json::from_slice(&bytes).map_err(Into::into);
                let answer = request.and_then(|request| site.execute(request)).map_err(|why| why.to_string());
                sender.send(Frame::Message, number, &serde_json::to_vec(&answer).unwrap_or_default());
            });
        }
        site.release();
    });
}
