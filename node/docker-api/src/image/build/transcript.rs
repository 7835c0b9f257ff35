//! Formats build progress like Docker's classic builder, which prints every instruction. The
//! cluster's builder only reports steps that change files, so each other instruction is printed
//! when a later step starts or the build ends. Stages run concurrently, so steps are numbered in
//! the order in which they start.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::{Arc, Mutex, PoisonError};

use cluster_api::pb::{self, BuildEvent};
use cluster_dockerfile::Base;

use super::Event;
use super::dependencies::BuildPlan;

const USING_CACHE: &str = " ---> Using cache\n";
/// The number of instructions after which [`SeenInstructions`] starts over.
const MAX_SEEN_INSTRUCTIONS: usize = 100_000;

/// The instructions of earlier builds, each hashed with everything before it. The builder does not
/// cache instructions that only change the configuration, but Docker reports their repetition.
#[derive(Default)]
pub(super) struct SeenInstructions(Mutex<BTreeSet<u64>>);

impl SeenInstructions {
    /// Records an instruction, and returns true if it was seen before.
    fn record(&self, key: u64) -> bool {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if seen.len() == MAX_SEEN_INSTRUCTIONS {
            seen.clear();
        }
        !seen.insert(key)
    }
}

/// Returns the ID of an image on this host.
type ImageLookup = Box<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// Tracks which instructions have been printed.
pub(super) struct Transcript {
    stages: BTreeMap<usize, StageLines>,
    /// The stage of each running step that the builder can take from its cache.
    running: BTreeMap<u32, usize>,
    seen: Arc<SeenInstructions>,
    image_id: ImageLookup,
    printed: usize,
    total: usize,
}

struct StageLines {
    /// The name in step titles.
    name: String,
    base: Base,
    /// The instructions that have not been printed yet.
    pending: VecDeque<(String, LineKind)>,
    /// The hash of the build arguments, the base and the printed instructions.
    key: u64,
    /// Whether everything so far came from the cache.
    is_cached: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LineKind {
    From,
    Step,
    Config,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Transcript {
    pub(super) fn new(
        BuildPlan { recipe, stages, .. }: &BuildPlan,
        order: &pb::BuildOrder,
        seen: Arc<SeenInstructions>,
        image_id: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let key = hash(order.arguments.iter().collect::<BTreeMap<_, _>>());
        let stage = |(place, base): &(usize, Base)| {
            let stage = &recipe.stages[*place];
            let from = match base {
                Base::Scratch => "scratch",
                Base::Stage(other) => recipe.stages[*other].name.as_deref().unwrap_or_default(),
                Base::Image(name) => name,
            };
            let lines =
                stage.instructions.iter().map(|line| (line.title(), if line.is_step() { LineKind::Step } else { LineKind::Config }));
            let pending = std::iter::once((format!("FROM {from}"), LineKind::From)).chain(lines).collect();
            let name = stage.name.clone().unwrap_or_else(|| format!("stage-{place}"));
            (*place, StageLines { name, base: base.clone(), pending, key, is_cached: !order.no_cache })
        };
        let stages: BTreeMap<usize, StageLines> = stages.iter().map(stage).collect();
        let total = stages.values().map(|stage| stage.pending.len()).sum();
        Self { stages, running: BTreeMap::new(), seen, image_id: Box::new(image_id), printed: 0, total }
    }

    /// Returns the output lines for an event.
    pub(super) fn lines_for(&mut self, event: &Event) -> Vec<String> {
        match event.event() {
            BuildEvent::Began => self.begin(event).unwrap_or_default(),
            BuildEvent::Line if event.stderr => vec![format!("\x1b[91m{}\n\x1b[0m", event.line)],
            BuildEvent::Line => vec![format!("{}\n", event.line)],
            BuildEvent::Cached => vec![USING_CACHE.to_owned()],
            BuildEvent::Done => {
                if let Some(stage) = self.running.remove(&event.step).and_then(|place| self.stages.get_mut(&place)) {
                    stage.is_cached = false;
                }
                Vec::new()
            }
            BuildEvent::Failed | BuildEvent::Files | BuildEvent::Kept | BuildEvent::Accepted => Vec::new(),
        }
    }

    /// Prints a step and any unprinted instructions before it. Its title starts with
    /// `[STAGE 2/5]`, or with `[2/5]` if there is only one stage.
    fn begin(&mut self, event: &Event) -> Option<Vec<String>> {
        let (prefix, text) = event.line.split_once("] ").filter(|(prefix, _)| prefix.contains('/'))?;
        let name = prefix.trim_start_matches('[').split_once(' ').map(|(name, _)| name);
        let (&place, stage) = self.stages.iter().find(|(_, stage)| name.is_none_or(|name| name == stage.name))?;
        if !text.starts_with("FROM ") {
            self.running.insert(event.step, place);
        }
        let Some(position) = stage.pending.iter().position(|(other, _)| other == text) else {
            return Some(vec![format!("# Executing build trigger {text}\n")]);
        };
        // The stages that this one is based on have finished, so their last instructions come first.
        let parent = |place: &usize| if let Base::Stage(other) = self.stages.get(place)?.base { Some(other) } else { None };
        let ancestors: Vec<usize> = std::iter::successors(parent(&place), parent).collect();
        let counts = ancestors.into_iter().rev().map(|other| (other, usize::MAX)).chain([(place, position + 1)]);
        Some(counts.flat_map(|(place, count)| self.print(place, count)).collect())
    }

    /// Returns the lines for the instructions after the last reported steps.
    pub(super) fn finish(mut self) -> Vec<String> {
        let places: Vec<usize> = self.stages.keys().copied().collect();
        places.into_iter().flat_map(|place| self.print(place, usize::MAX)).collect()
    }

    /// Returns the lines for up to `count` pending instructions of a stage.
    fn print(&mut self, place: usize, count: usize) -> Vec<String> {
        let Some(mut stage) = self.stages.remove(&place) else { return Vec::new() };
        let mut lines = Vec::new();
        for (text, kind) in stage.pending.drain(..count.min(stage.pending.len())) {
            self.printed += 1;
            lines.push(format!("Step {}/{} : {text}\n", self.printed, self.total));
            if let (LineKind::From, Base::Stage(other)) = (kind, &stage.base)
                && let Some(parent) = self.stages.get(other)
            {
                (stage.key, stage.is_cached) = (parent.key, parent.is_cached);
            }
            // The base image is looked up late, because the build may have had to pull it.
            let image = if let (LineKind::From, Base::Image(name)) = (kind, &stage.base) { (self.image_id)(name) } else { None };
            stage.key = hash((stage.key, image, text));
            if kind == LineKind::Config && self.seen.record(stage.key) && stage.is_cached {
                lines.push(USING_CACHE.to_owned());
            }
        }
        self.stages.insert(place, stage);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the output of a build whose base image has the ID `id`, and whose one command ends
    /// with `outcome`.
    fn output(seen: &Arc<SeenInstructions>, id: &'static str, outcome: BuildEvent) -> String {
        let order = pb::BuildOrder { dockerfile: "FROM a\nENV b=c\nRUN d\nCMD e".to_owned(), ..Default::default() };
        let mut transcript = Transcript::new(&BuildPlan::new(&order).unwrap(), &order, Arc::clone(seen), move |_| Some(id.to_owned()));
        let events = [
            (9, BuildEvent::Began, "[internal] load metadata for a"),
            (1, BuildEvent::Began, "[1/2] FROM a"),
            (1, BuildEvent::Done, ""),
            (2, BuildEvent::Began, "[2/2] RUN d"),
            (2, outcome, "text"),
        ];
        let events =
            events.map(|(step, event, line)| Event { step, event: event.into(), line: line.to_owned(), stderr: true, ..Event::default() });
        let lines: String = events.iter().flat_map(|event| transcript.lines_for(event)).collect();
        lines + &transcript.finish().concat()
    }

    #[test]
    fn every_instruction_is_printed_once_and_standard_error_is_red() {
        let expected = "Step 1/4 : FROM a\nStep 2/4 : ENV b=c\nStep 3/4 : RUN d\n\x1b[91mtext\n\x1b[0mStep 4/4 : CMD e\n";
        assert_eq!(output(&Arc::default(), "1", BuildEvent::Line), expected);
    }

    #[test]
    fn repeated_instructions_use_the_cache_until_something_changes() {
        let seen = Arc::default();
        let builds = [("1", BuildEvent::Done), ("1", BuildEvent::Cached), ("1", BuildEvent::Done), ("2", BuildEvent::Done)];
        assert_eq!(builds.map(|(id, outcome)| output(&seen, id, outcome).matches(USING_CACHE).count()), [0, 3, 1, 0]);
    }
}
