//! Collects requests for Raft into batches. Tokio runs a woken task next, so Raft would otherwise handle
//! each request alone, with its own messages and disk syncs, while hundreds of others are about to arrive.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

/// The capacity of a queue, and the maximum size of a batch.
pub(super) const MAX_BATCH: usize = 1_024;
const MAX_COLLECTION_TIME: Duration = Duration::from_millis(10);

/// Waits for a request, and then lets the other tasks run for as long as they add more. An idle manager
/// has no such tasks, so it does not delay the request.
pub(super) async fn next<T>(queue: &mut mpsc::Receiver<T>) -> Option<Vec<T>> {
    let mut batch = vec![queue.recv().await?];
    let start = Instant::now();
    while batch.len() < MAX_BATCH && start.elapsed() < MAX_COLLECTION_TIME {
        tokio::task::yield_now().await;
        let before = batch.len();
        batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(MAX_BATCH - before));
        if batch.len() == before && tokio::runtime::Handle::current().metrics().global_queue_depth() == 0 {
            break;
        }
    }
    Some(batch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_batch_includes_the_requests_of_ready_tasks_in_order() {
        let (sender, mut queue) = mpsc::channel(MAX_BATCH);
        sender.try_send(0).unwrap();
        for (number, sender) in (1..).zip(vec![sender; 3]) {
            tokio::spawn(async move { sender.send(number).await });
        }
        assert_eq!([next(&mut queue).await, next(&mut queue).await], [Some(vec![0, 1, 2, 3]), None]);
    }
}
