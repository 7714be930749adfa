//! The control address: each connection receives a status report and may then request membership changes.

use super::frames;
use super::listeners;
use crate::any_protocol::Step;
use crate::event::{Event, EventSender};
use crate::lease::Lease;
use history::MembershipChange;
use protocols::rpc;
use std::io;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

/// Accepts control connections, by which the harness requests status reports and membership changes; never
/// returns. The requests are put into `inbox`, the event queue of the node. Each new connection renews
/// `lease`.
pub async fn accept(listener: TcpListener, inbox: EventSender, lease: Lease) {
    loop {
        let (stream, _) = listeners::accept(&listener).await;
        lease.renew();
        let inbox = inbox.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(stream, inbox).await {
                tracing::debug!("cannot report the status: {error}");
            }
        });
    }
}

async fn serve(mut stream: TcpStream, inbox: EventSender) -> io::Result<()> {
    loop {
        let (answer, report) = oneshot::channel();
        inbox.send(Event::ReportStatus(answer)).await.map_err(|_| stopping())?;
        let report = report.await.map_err(io::Error::other)?;
        let frame = rpc::frame(&report)
            .map_err(|length| io::Error::other(format!("a report of {length} bytes is too long")))?;
        stream.write_all(&frame).await?;
        let Some(change) = frames::read::<MembershipChange>(&mut stream).await? else { return Ok(()) };
        tracing::info!("requested membership change: {change}");
        inbox.send(Event::Step(Step::Change(change))).await.map_err(|_| stopping())?;
    }
}

fn stopping() -> io::Error {
    io::Error::other("the node is stopping")
}
