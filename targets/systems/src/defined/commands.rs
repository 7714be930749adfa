//! The commands of a scenario, for a system with a definition.

use super::DefinedSystem;
use crate::command;
use crate::commands::program::{self, Parent};
use crate::commands::remote::Order;
use crate::drivers::{ClientEndpoint, verbatim};
use cluster::{BoxFuture, Commands, Ending, NodeConfig, Request, SharedAnswer, StartChange};
use history::NodeId;
use std::future::ready;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

impl Commands for DefinedSystem {
    fn render(&self, config: &NodeConfig, template: &str) -> Result<String, String> {
        self.variables(config).render(template)
    }

    fn change_start(&self, node: NodeId, change: &StartChange) -> Result<(), String> {
        let settings = self.definition.changed_settings(change)?;
        let mut changes = self.changes.lock();
        let changes = changes.entry(node).or_default();
        changes.settings.extend(settings);
        if change.wipes {
            changes.replace_data(&[]);
        }
        Ok(())
    }

    fn run_on_node(
        &self,
        config: &NodeConfig,
        words: Vec<String>,
        answer: SharedAnswer,
    ) -> BoxFuture<Ending> {
        let key = self.nodes.lock().get(&config.node).and_then(|node| node.key);
        let (Some(key), false) = (key, self.external) else {
            return impossible(
                "Tribunal has not started this node, and runs nothing in it; write `clients: $ …`",
            );
        };
        let order = Order::new(self.orders.fetch_add(1, Ordering::Relaxed), words, &key);
        let address = SocketAddr::new(self.variables(config).node.ip, self.control_port(config));
        Box::pin(order.send(address, answer))
    }

    fn run_here(&self, words: Vec<String>, answer: SharedAnswer) -> BoxFuture<Ending> {
        let command = match command::prepare(&words, self.definition.home.as_deref().unwrap_or(".".as_ref()))
        {
            Ok(command) => command,
            Err(why) => return impossible(why),
        };
        Box::pin(async move {
            let (sender, ending) = oneshot::channel();
            let mut sender = Some(sender);
            tokio::task::spawn_blocking(move || {
                program::run(command, Parent::Harness, |report| {
                    if let Some(ending) = report.add_to(&answer)
                        && let Some(sender) = sender.take()
                    {
                        let _abandoned = sender.send(ending);
                    }
                    sender.as_ref().is_some_and(|sender| !sender.is_closed())
                });
            });
            ending.await.unwrap_or_else(|_| Ending::Unknown("the run has ended".to_owned()))
        })
    }

    fn send(
        &self,
        config: &NodeConfig,
        ip: Option<IpAddr>,
        request: Request,
        answer: SharedAnswer,
    ) -> BoxFuture<Ending> {
        let variables = self.variables(config);
        let address = match self.definition.address_of(&variables, request.port.as_deref()) {
            Ok(own) => SocketAddr::new(ip.unwrap_or(own.ip()), own.port()),
            Err(why) => return impossible(why),
        };
        let directory = variables.dir.clone();
        let node = ClientEndpoint {
            process: None,
            node: config.node,
            address,
            variables: Arc::new(variables),
            all_nodes: self.definition.reachable_nodes(config).into(),
            directory,
        };
        Box::pin(verbatim::send(self.definition.client.clone(), node, request.content, answer))
    }
}

fn impossible(why: impl Into<String>) -> BoxFuture<Ending> {
    Box::pin(ready(Ending::Impossible(why.into())))
}
