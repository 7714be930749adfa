//! Starts the supervisor of a stopped node without its processes, so that a command of the user can run on
//! the node's host. The node counts as stopped meanwhile. The supervisor exits by itself after the command,
//! and the next start waits for that.

use super::{EXIT_TIMEOUT, Node, ProcessState};
use crate::members::JoinedCluster;
use crate::platform::ChildProcess;
use cluster::NodeConfig;
use std::io;
use std::sync::Arc;
use std::thread;
use tokio::sync::oneshot;

impl Node {
    /// Starts an idle supervisor, unless the node has been started meanwhile.
    ///
    /// # Errors
    /// If the last process does not exit, or the supervisor cannot be started.
    pub async fn start_idle(self: &Arc<Self>, cluster: JoinedCluster) -> io::Result<()> {
        self.wait_until_down(EXIT_TIMEOUT).await?;
        let (sender, started) = oneshot::channel();
        let node = Arc::clone(self);
        let builder = thread::Builder::new().name(format!("{} command", self.id()));
        let thread = builder.spawn(move || node.run_idle(cluster, sender))?;
        self.idle_threads.lock().push(thread);
        started.await.map_err(io::Error::other)?
    }

    /// Waits until all idle supervisors have exited.
    pub fn join_idle_threads(&self) {
        let threads = std::mem::take(&mut *self.idle_threads.lock());
        for thread in threads {
            let _panicked = thread.join();
        }
    }

    fn run_idle(&self, cluster: JoinedCluster, sender: oneshot::Sender<io::Result<()>>) {
        let _alone = self.start_lock.blocking_lock();
        if self.state(ProcessState::runs) || sender.is_closed() {
            let _abandoned = sender.send(Ok(()));
            return;
        }
        self.join_thread();

        let config = NodeConfig { is_idle: true, ..self.config_on_host(cluster) };
        match self.command(&config).and_then(|command| self.hosts.spawn(self.id(), command)) {
            Ok(process) => {
                let _abandoned = sender.send(Ok(()));
                if let Err(error) = self.reap_idle(process) {
                    tracing::warn!("cannot wait for the command on {}: {error}", self.id());
                }
            }
            Err(error) => drop(sender.send(Err(error))),
        }
    }

    fn reap_idle(&self, mut process: Box<dyn ChildProcess>) -> io::Result<()> {
        process.await_exit()?;
        process.fetch_log(&self.log, &|| ())?;
        process.wait().map(drop)
    }
}
