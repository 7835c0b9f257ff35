//! A call: a stream both ways with a container, wherever it runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use cluster_api::pb;
use cluster_api::pb::answer::What as Answer;
use cluster_api::pb::errand::What;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::to_node::Item as Say;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::client::Client;
use crate::failure::{Exit, Failure};
use crate::model::{NodeView, ServiceView};

/// Messages on their way.
const MESSAGES: usize = 4;
/// How long a call is tried again, and how often.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(300);
/// Most bytes of one of them.
pub const CHUNK: usize = 64 << 10;

/// See the module.
pub struct Call {
    /// Who answers.
    pub reached: pb::Reached,
    /// Whether the node or the manager is of an older version, which knows less than input and sizes.
    pub is_old: bool,
    /// What becomes of the container's side when the connection breaks.
    aftermath: &'static str,
    speaker: Speaker,
    said: Streaming<pb::FromNode>,
    /// What it was told when it asked.
    answer: Option<Answer>,
}

/// The way to the container. It takes input as fast as that is read there.
#[derive(Clone)]
pub struct Speaker {
    messages: mpsc::Sender<pb::ToNode>,
    /// One permit for each byte that may still be sent. Closed when nothing is heard any more.
    room: Arc<Semaphore>,
}

/// What a container says.
#[derive(Debug, PartialEq, Eq)]
pub enum Heard {
    /// On its standard output.
    Output(Bytes),
    /// On its standard error.
    Errors(Bytes),
    /// Nothing more is said; what is sent is still heard.
    OutputEnds,
    /// The last word: how it ended.
    Exited(u8),
}

impl Call {
    /// Calls the container of a task, or of one task of a service. Until somebody answers nothing has begun, so a change of the leader is waited for.
    pub async fn open(client: &Client, reference: &str, what: What) -> Result<Self, Failure> {
        let begun = Instant::now();
        loop {
            match Self::once(client, reference, what.clone()).await {
                Err(failure) if failure.exit == Exit::Unavailable && begun.elapsed() < PATIENCE => {
                    tokio::time::sleep(PAUSE.mul_f64(rand::random_range(0.5..1.5))).await;
                }
                opened => return opened,
            }
        }
    }

    async fn once(client: &Client, reference: &str, what: What) -> Result<Self, Failure> {
        let (messages, sent) = mpsc::channel(MESSAGES);
        let speaker = Speaker { messages, room: Arc::new(Semaphore::new(0)) };
        let aftermath = match what {
            What::Attach(_) => "the container runs on",
            What::ExportVolume(_) => "what came is not whole",
            What::Commit(_) => "no image has come of it",
            What::Talk(_) => "what its daemon did for you has been ended",
            What::ImportVolume(_) => "the volume is as it was, unless all had gone",
            _ => "what ran there for you has been ended",
        };
        let is_of_node = matches!(what, What::Upgrade(_) | What::ShowDisk(_) | What::Talk(_));
        let errand = pb::Errand { reference: reference.to_owned(), what: Some(what) };
        let mut control = client.control();
        let (_, answer) = tokio::join!(speaker.say(Say::Errand(errand)), control.relay(ReceiverStream::new(sent)));
        let mut said = match answer {
            Ok(said) => said.into_inner(),
            Err(status) if is_of_node => return Err(client.suggest::<NodeView>(reference, status.into()).await),
            Err(status) => return Err(client.suggest::<ServiceView>(reference, status.into()).await),
        };
        match said.message().await? {
            Some(pb::FromNode { item: Some(Said::Reached(reached)), takes }) => {
                // An older node or manager does not say what it takes: it gets all as it comes.
                speaker.add_room(if takes == 0 { usize::MAX } else { takes as usize });
                Ok(Self { reached, is_old: takes == 0, aftermath, speaker, said, answer: None })
            }
            Some(_) | None => {
                Err(Failure::new("E0901", "the manager says nobody's name first").fix("use a `cluster` of the daemon's version"))
            }
        }
    }

    /// The way to the container, for input that comes by itself.
    pub fn speaker(&self) -> Speaker {
        self.speaker.clone()
    }

    /// The next thing that is heard.
    pub async fn next(&mut self) -> Result<Heard, Failure> {
        let pb::Reached { task_name, node_hostname, .. } = &self.reached;
        let aftermath = self.aftermath;
        let lost = |why: &str| {
            let what = format!("the connection to {task_name} on {node_hostname} broke: {aftermath}");
            Failure::new("E0503", what).exit(Exit::Unavailable).cause(why)
        };
        loop {
            let message = self.said.message().await.map_err(|status| lost(status.message()))?;
            let pb::FromNode { item, takes } = message.ok_or_else(|| lost("the node says nothing more"))?;
            self.speaker.add_room(takes as usize);
            return match item {
                Some(Said::Answer(pb::Answer { what })) => {
                    self.answer = what;
                    continue;
                }
                Some(Said::Output(bytes)) => Ok(Heard::Output(bytes)),
                Some(Said::Errors(bytes)) => Ok(Heard::Errors(bytes)),
                Some(Said::OutputEnds(pb::OutputEnds {})) => Ok(Heard::OutputEnds),
                Some(Said::Exited(code)) => Ok(Heard::Exited(u8::try_from(code).unwrap_or(u8::MAX))),
                Some(Said::Failed(reason)) => Err(Failure::new("E0420", reason)),
                // A later node may say more than this program knows.
                Some(Said::Errand(_) | Said::Reached(_)) | None => continue,
            };
        }
    }
}

impl Call {
    /// Asks for something to know, and waits for the answer.
    pub async fn ask(client: &Client, reference: &str, what: What) -> Result<(pb::Reached, Answer), Failure> {
        let mut call = Self::open(client, reference, what).await?;
        call.speaker.end().await;
        while !matches!(call.next().await?, Heard::Exited(_)) {}
        let answer = call.answer.take();
        let missing = || Failure::new("E0901", format!("{} has no answer", call.reached.node_hostname));
        Ok((call.reached.clone(), answer.ok_or_else(missing)?))
    }
}

impl Call {
    /// Joins a connection of this host to it, until both directions have ended.
    pub async fn join(mut self, connection: impl AsyncRead + AsyncWrite + Send + 'static) -> Result<(), Failure> {
        let (mut requests, mut answers) = split(connection);
        let say = self.speaker();
        let asks = tokio::spawn(async move {
            let mut chunk = BytesMut::with_capacity(CHUNK);
            while let Ok(1..) = requests.read_buf(&mut chunk).await {
                if !say.input(chunk.split().freeze()).await {
                    return;
                }
                chunk.reserve(CHUNK);
            }
            say.end().await;
        });
        let outcome = loop {
            match self.next().await {
                Ok(Heard::Output(bytes)) if answers.write_all(&bytes).await.is_ok() => {}
                Ok(Heard::OutputEnds) => drop(answers.shutdown().await),
                Ok(Heard::Output(_) | Heard::Errors(_) | Heard::Exited(_)) => break Ok(()),
                Err(failure) => break Err(failure),
            }
        };
        asks.abort();
        outcome
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // Whoever waits to send more waits in vain.
        self.speaker.room.close();
    }
}

impl Speaker {
    fn add_room(&self, bytes: usize) {
        self.room.add_permits(bytes.min(Semaphore::MAX_PERMITS - self.room.available_permits()));
    }

    /// Sends input, at most [`CHUNK`] at once. Whether somebody still takes it.
    pub async fn input(&self, bytes: Bytes) -> bool {
        let Ok(room) = self.room.acquire_many(u32::try_from(bytes.len()).unwrap_or(u32::MAX)).await else { return false };
        room.forget();
        self.say(Say::Input(bytes)).await
    }

    /// Nothing more is sent.
    pub async fn end(&self) {
        // A container that is gone needs no end.
        self.say(Say::InputEnds(pb::InputEnds {})).await;
    }

    /// Sends something else than input. Whether somebody still takes it.
    pub async fn say(&self, item: Say) -> bool {
        self.messages.send(pb::ToNode { item: Some(item) }).await.is_ok()
    }
}
