//! Tests of the applier with a scripted data path.

use async_trait::async_trait;
use cluster_types::{NetworkId, NetworkView, NodeNetwork, SyncUpdate, ViewItem};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::*;

/// A data path whose `apply` calls return the results that the test sends.
struct ScriptedDataPath {
    asked: mpsc::UnboundedSender<(u64, usize)>,
    answers: tokio::sync::Mutex<mpsc::UnboundedReceiver<Result<(), String>>>,
}

#[async_trait]
impl DataPath for ScriptedDataPath {
    async fn apply(&self, items: &Arc<ViewItems>, version: Version) -> Result<(), String> {
        self.asked.send((version.0, items.len())).unwrap();
        self.answers.lock().await.recv().await.unwrap()
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        watch::channel(NodeNetwork::default()).1
    }
}

struct Lab {
    views: ViewSender,
    asked: mpsc::UnboundedReceiver<(u64, usize)>,
    answer: mpsc::UnboundedSender<Result<(), String>>,
    done: watch::Receiver<ViewStamp>,
    _applier: AbortOnDropHandle<()>,
}

impl Lab {
    fn new() -> Self {
        let ((asks, asked), (answer, answers)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (views, applier) = applier(Arc::new(ScriptedDataPath { asked: asks, answers: answers.into() }));
        let done = views.applied();
        Self { views, asked, answer, done, _applier: AbortOnDropHandle::new(tokio::spawn(applier.run())) }
    }

    /// Adds one network to the view.
    fn add_network(&self, version: u64) {
        let network = NetworkView {
            id: NetworkId::from_bits(version.into()),
            name: format!("net-{version}"),
            subnet: "10.200.0.0/20".parse().unwrap(),
            internal: false,
            leased: Vec::new(),
            names: Default::default(),
        };
        let put = vec![Arc::new(ViewItem::Network(network))];
        self.views
            .update(7, Version(version), ViewUpdate { items: SyncUpdate { put, ..SyncUpdate::default() }, ..ViewUpdate::default() })
            .unwrap();
    }

    async fn asked(&mut self) -> (u64, usize) {
        self.asked.recv().await.unwrap()
    }

    async fn applied(&mut self) -> ViewStamp {
        self.done.changed().await.unwrap();
        *self.done.borrow_and_update()
    }
}

#[tokio::test]
async fn only_the_newest_view_is_queued_while_the_applier_is_busy() {
    let mut lab = Lab::new();
    lab.add_network(1);
    assert_eq!(lab.asked().await, (1, 1));
    (2..10).for_each(|version| lab.add_network(version));
    lab.answer.send(Ok(())).unwrap();
    assert_eq!(lab.applied().await, ViewStamp { session: 7, version: Version(1) });
    assert_eq!(lab.asked().await, (9, 9));
    lab.answer.send(Ok(())).unwrap();
    assert_eq!(lab.applied().await.version, Version(9));
    lab.views.clear();
    assert_eq!(lab.asked().await, (0, 0));
}

#[tokio::test]
async fn a_rejected_view_is_retried_until_a_newer_view_replaces_it() {
    let mut lab = Lab::new();
    lab.add_network(1);
    for _ in 0..2 {
        assert_eq!(lab.asked().await, (1, 1));
        lab.answer.send(Err("the kernel refuses".to_owned())).unwrap();
    }
    lab.add_network(2);
    assert!(!lab.done.has_changed().unwrap());
    assert_eq!(lab.asked().await, (2, 2));
    lab.answer.send(Ok(())).unwrap();
    assert_eq!(lab.applied().await.version, Version(2));
    assert!(lab.asked.try_recv().is_err());
}
