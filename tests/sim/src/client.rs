//! Simulated clients, which send one request at a time and retry after a timeout. A retry has the
//! same idempotency key, so the request is applied only once.

mod data;
mod operation;
mod spec;
mod stack;

use std::sync::Arc;

use cluster_types::RequestId;

pub(crate) use self::operation::{BackupAction, FileAction, ImageAction, NodeEdit, Operation, SpecEdit};
pub(crate) use self::spec::random_operation as random_stack;
pub(crate) use self::stack::RELEASE_LABEL;
use crate::context::Context;
use crate::event::Event;

/// How long a client waits for a reply.
const REQUEST_TIMEOUT_MS: u64 = 3_500;
/// The number of attempts after which a client gives up while faults are being injected.
const MAX_ATTEMPTS: u32 = 12;

/// An operation with its idempotency key.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) key: RequestId,
    pub(crate) desired: Operation,
}

/// Identifies the client and the attempt that a request came from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) client: usize,
    pub(crate) attempt: u64,
}

/// A manager's reply to a client.
#[derive(Debug, Clone)]
pub(crate) enum Reply {
    /// The request was applied by the entry at this index.
    Done(u64),
    /// The volumes were moved or restored by the entry with this index and key.
    Moved(Option<(u64, RequestId)>),
    Refused(String),
    /// The manager is not the leader. It may name the manager that is.
    NotLeading(Option<usize>),
    /// The request may or may not have been applied.
    Unknown,
}

/// A simulated client.
pub(crate) struct Client {
    pub(crate) index: usize,
    managers: usize,
    /// A counter of attempts, used to ignore late replies.
    attempt: u64,
    asks: Option<(Arc<Request>, u32)>,
    named: Option<usize>,
    /// The manager that is moving volumes for this client, while the client waits for the move.
    hangs_on: Option<usize>,
    /// Whether the client has stopped generating new operations.
    pub(crate) is_idle: bool,
}

impl Client {
    pub(crate) fn new(index: usize, managers: usize) -> Self {
        Self { index, managers, attempt: 0, asks: None, named: None, hangs_on: None, is_idle: false }
    }

    /// Returns whether a request is outstanding.
    pub(crate) fn is_waiting(&self) -> bool {
        self.asks.is_some()
    }

    /// Handles the client's timer by starting the next operation or retrying the current one.
    pub(crate) fn on_timer(&mut self, attempt: u64, context: &mut Context, desired: impl FnOnce(&mut Context) -> Option<Operation>) {
        if attempt != self.attempt {
            return;
        }
        if let Some(manager) = self.hangs_on {
            context.after_random(0..=3, Event::HangUp { manager, client: self.index, attempt });
            self.asks = None;
            return self.pause(50..=2_000, context);
        }
        if self.asks.is_none() {
            if self.is_idle {
                return self.pause(1_000..=2_000, context);
            }
            let Some(desired) = desired(context) else { return self.pause(200..=2_000, context) };
            let key = context.chance.id();
            context.log(&format!("client {} wants {desired}", self.index));
            self.asks = Some((Arc::new(Request { key, desired }), 0));
        }
        self.send_request(context);
    }

    /// Sends the given operation instead of a random one.
    pub(crate) fn submit(&mut self, desired: Operation, context: &mut Context) {
        self.asks = Some((Arc::new(Request { key: context.chance.id(), desired }), 0));
        self.send_request(context);
    }

    fn send_request(&mut self, context: &mut Context) {
        self.attempt += 1;
        let Some((request, tries)) = &mut self.asks else { return };
        *tries += 1;
        if *tries > MAX_ATTEMPTS && !context.conditions.is_fair {
            self.asks = None;
            return self.pause(100..=2_000, context);
        }
        let is_move = matches!(request.desired, Operation::MoveVolumes(..) | Operation::Backups(..));
        let manager = self.named.take().unwrap_or_else(|| context.chance.index(self.managers));
        self.hangs_on = Some(manager).filter(|_| is_move);
        let (client, attempt, request) = (self.index, self.attempt, Arc::clone(request));
        context.after_random(0..=3, Event::Request { manager, client, attempt, request });
        let timeout = if is_move { move_timeout(context) } else { REQUEST_TIMEOUT_MS };
        context.after(timeout, Event::Client { client, attempt });
    }

    pub(crate) fn on_reply(&mut self, attempt: u64, answer: Reply, context: &mut Context) {
        if attempt != self.attempt {
            return;
        }
        let Some((request, _)) = &self.asks else { return };
        match answer {
            Reply::Done(index) => {
                context.watch.acknowledged(index, request.key);
                let next = request.desired.follow_up();
                self.asks = None;
                match next {
                    Some(desired) => self.submit(desired, context),
                    None => self.pause(50..=4_000, context),
                }
            }
            Reply::Moved(entry) => {
                if let Some((index, key)) = entry {
                    context.watch.acknowledged(index, key);
                }
                self.asks = None;
                self.pause(50..=4_000, context);
            }
            Reply::Refused(reason) => {
                context.log(&format!("client {} is refused: {reason}", self.index));
                context.watch.refused(&request.desired, &reason);
                self.asks = None;
                self.pause(50..=2_000, context);
            }
            Reply::NotLeading(leader) => {
                self.named = leader;
                self.pause(20..=300, context);
            }
            Reply::Unknown => self.pause(20..=300, context),
        }
    }

    fn pause(&mut self, millis: std::ops::RangeInclusive<u64>, context: &mut Context) {
        self.attempt += 1;
        self.hangs_on = None;
        context.after_random(millis, Event::Client { client: self.index, attempt: self.attempt });
    }
}

/// Returns how long a client waits for a volume move. Short times simulate interrupted commands.
fn move_timeout(context: &mut Context) -> u64 {
    if context.conditions.is_fair || context.chance.percent(70) { 60_000 } else { context.chance.within(100..=8_000) }
}
