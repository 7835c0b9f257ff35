//! A watch channel that wakes its receivers in the order in which they began to wait. tokio's order is random.

use std::sync::Arc;

use openraft::async_runtime::{RecvError, Watch, WatchReceiver, WatchSender, watch::SendError};
use tokio::sync::{Notify, watch};

pub(crate) struct OrderedWatch;

pub(crate) struct Sender<T> {
    value: watch::Sender<T>,
    /// Fields are dropped in order, so the receivers wake after the channel has closed.
    changes: NotifyOnDrop,
}

pub(crate) struct Receiver<T> {
    value: watch::Receiver<T>,
    changes: Arc<Notify>,
}

struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl Watch for OrderedWatch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(initial: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender { value: watch::Sender::new(initial), changes: NotifyOnDrop(Arc::default()) };
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), changes: NotifyOnDrop(Arc::clone(&self.changes.0)) }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), changes: Arc::clone(&self.changes) }
    }
}

impl<T: Send + Sync> WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.value.send(value).map(|()| self.changes.0.notify_waiters()).map_err(|error| SendError(error.0))
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        self.value.send_if_modified(modify).then(|| self.changes.0.notify_waiters()).is_some()
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver { value: self.value.subscribe(), changes: Arc::clone(&self.changes.0) }
    }
}

impl<T: Send + Sync> WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        // Nothing can change between the check and the wait, because there is only one thread.
        while !self.value.borrow_and_update().has_changed() {
            self.value.has_changed().map_err(|_| RecvError(()))?;
            self.changes.notified().await;
        }
        Ok(())
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.value.borrow_and_update()
    }
}
