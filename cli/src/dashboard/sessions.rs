//! Ends the sockets of a session when its user logs out.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

/// The sessions that have sockets open. Dropping a session's sender ends them.
#[derive(Default)]
pub(super) struct OpenSessions(Mutex<HashMap<String, watch::Sender<()>>>);

/// Tells one socket that its session has ended.
pub(super) struct Logout(watch::Receiver<()>);

impl OpenSessions {
    pub(super) fn watch(&self, session: &str) -> Logout {
        let mut open = self.0.lock();
        open.retain(|_, sender| !sender.is_closed());
        Logout(open.entry(session.to_owned()).or_default().subscribe())
    }

    pub(super) fn end(&self, session: &str) {
        self.0.lock().remove(session);
    }
}

impl Logout {
    pub(super) async fn wait(mut self) {
        // Nothing is ever sent, so this returns when the sender is dropped.
        let _ = self.0.changed().await;
    }
}
