//! Formats build progress like Docker's classic builder, which prints every instruction. The
//! cluster's builder only reports steps that change files, so each other instruction is printed
//! when a later step starts or the build ends. Stages run concurrently, so steps are numbered in
//! the order in which they start.

use std::collections::VecDeque;

use cluster_api::pb::BuildEvent;
use cluster_dockerfile::Base;

use super::Event;
use super::dependencies::BuildPlan;

/// Tracks which instructions have been printed.
pub(super) struct Transcript {
    /// For each stage, the name used in step titles and the instructions that have not been printed
    /// yet.
    stages: Vec<(String, VecDeque<String>)>,
    named: usize,
    all: usize,
}

impl Transcript {
    pub(super) fn new(BuildPlan { recipe, stages, .. }: &BuildPlan) -> Self {
        let stage = |(place, base): &(usize, Base)| {
            let stage = &recipe.stages[*place];
            let base = match base {
                Base::Scratch => "scratch",
                Base::Stage(other) => recipe.stages[*other].name.as_deref().unwrap_or_default(),
                Base::Image(name) => name,
            };
            let texts = stage.instructions.iter().map(|instruction| instruction.text.lines().next().unwrap_or_default().to_owned());
            (stage.name.clone().unwrap_or_else(|| format!("stage-{place}")), std::iter::once(format!("FROM {base}")).chain(texts).collect())
        };
        let stages: Vec<(String, VecDeque<String>)> = stages.iter().map(stage).collect();
        Self { named: 0, all: stages.iter().map(|(_, texts)| texts.len()).sum(), stages }
    }

    /// Returns the output lines for an event.
    pub(super) fn lines_for(&mut self, event: &Event) -> Vec<String> {
        match event.event() {
            BuildEvent::Began => event.line.split_once("] ").map(|(stand, text)| self.advance_to(stand, text)).unwrap_or_default(),
            BuildEvent::Line => vec![format!("{}\n", event.line)],
            BuildEvent::Cached => vec![" ---> Using cache\n".to_owned()],
            BuildEvent::Done | BuildEvent::Failed | BuildEvent::Files | BuildEvent::Kept => Vec::new(),
        }
    }

    /// Prints an instruction and any unprinted ones before it. `stand` is the title prefix:
    /// `[STAGE 2/5`, or `[2/5` if there is only one stage.
    fn advance_to(&mut self, stand: &str, text: &str) -> Vec<String> {
        let name = stand.trim_start_matches('[').split_once(' ').map(|(name, _)| name);
        let stage = self.stages.iter_mut().find(|(has, _)| name.is_none_or(|name| name == has));
        let Some((_, left)) = stage.filter(|_| stand.contains('/')) else { return Vec::new() };
        match left.iter().position(|other| other == text) {
            Some(place) => left.drain(..=place).collect::<Vec<_>>().iter().map(|text| self.step_line(text)).collect(),
            None => vec![format!("# Executing build trigger {text}\n")],
        }
    }

    /// Returns the lines for the instructions after the last reported steps.
    pub(super) fn finish(mut self) -> Vec<String> {
        std::mem::take(&mut self.stages).into_iter().flat_map(|(_, left)| left).map(|text| self.step_line(&text)).collect()
    }

    fn step_line(&mut self, text: &str) -> String {
        self.named += 1;
        format!("Step {}/{} : {text}\n", self.named, self.all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_instruction_is_printed_once() {
        let order = cluster_api::pb::BuildOrder { dockerfile: "FROM a\nENV b=c\nRUN d\nCMD e".to_owned(), ..Default::default() };
        let mut transcript = Transcript::new(&BuildPlan::new(&order).unwrap());
        let began = |line: &str| Event { event: BuildEvent::Began.into(), line: line.to_owned(), ..Event::default() };
        let titles = ["[internal] load metadata for a", "[1/2] FROM a", "[2/2] RUN d"];
        let lines: String = titles.iter().flat_map(|title| transcript.lines_for(&began(title))).collect();
        assert_eq!(lines + &transcript.finish().concat(), "Step 1/4 : FROM a\nStep 2/4 : ENV b=c\nStep 3/4 : RUN d\nStep 4/4 : CMD e\n");
    }
}
