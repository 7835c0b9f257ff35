//! The result of planning a change to a stack, and the response that describes it.

use std::collections::BTreeSet;

use cluster_api::mask::{mask_fields, mask_values};
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::planning::moved_variables::MIN_SEARCHED_BYTES;
use cluster_decide::planning::release::{self, PlannedRelease, Refusal};
use cluster_decide::planning::safety;
use cluster_decide::planning::stack::{Baseline, Plan, PlanStep, StepAction};
use cluster_decide::queries::{releases, secret_values};
use cluster_state::View;
use cluster_types::stack::DEPLOY_LABEL;
use cluster_types::{Author, ServiceSpec};

use crate::control::preview::field_change_message;
use crate::request::IdempotencyKey;
use crate::scope;

/// A plan with the release that it records.
#[derive(Default)]
pub(in crate::control) struct Outcome {
    pub(in crate::control) plan: Plan,
    pub(in crate::control) steps: Vec<pb::StackStep>,
    pub(in crate::control) warnings: Vec<String>,
    /// The running job that the plan would stop halfway.
    pub(in crate::control) awaited_job: Option<String>,
    /// The deploy's place in the queue for that job.
    pub(in crate::control) ticket: u64,
    notes: Vec<String>,
    private_variables: Vec<String>,
    /// The number and the origin of the release.
    release: Option<(u64, String)>,
}

impl Outcome {
    /// Adds the record of the release to its plan, and checks that the caller may make all changes.
    pub(in crate::control) fn record(
        view: &View,
        stack: &str,
        planned: PlannedRelease,
        author: &Author,
        seed: u128,
    ) -> Result<Self, ApiError> {
        let PlannedRelease { mut plan, release, notes, warnings } = planned;
        let number = release::record(view, stack, &mut plan, &release, author, seed);
        let mut outcome = Self::of(view, plan)?;
        for step in outcome.steps.iter_mut().filter(|step| step.noun == "service") {
            let spec = outcome.plan.services().map(|service| &service.spec).find(|spec| spec.name == step.name);
            step.safety = spec.map(|spec| safety::describe(view, spec, release.traits.is_background(&spec.name))).unwrap_or_default();
        }
        Ok(Self { warnings, notes, release: number.map(|number| (number, release.origin.to_string())), ..outcome })
    }

    /// Checks that the caller may make all changes of a plan.
    pub(in crate::control) fn of(view: &View, plan: Plan) -> Result<Self, ApiError> {
        scope::check_changes(view, &plan.changes)?;
        Ok(Self { steps: plan.steps.iter().map(step_message).collect(), plan, ..Self::default() })
    }

    /// Returns the outcome of a request that has been applied already.
    pub(in crate::control) fn applied(view: &View, key: IdempotencyKey) -> Self {
        let release = view.named(release::id_of(key.request().bits())).and_then(|named| named.content.release());
        Self { release: release.map(|release| (release.number, release.origin.to_string())), ..Self::default() }
    }

    /// Masks the secrets in the steps, which a client cannot do without the Compose files.
    pub(in crate::control) fn masked(mut self, view: &View, public: &BTreeSet<String>) -> Self {
        for step in self.steps.iter_mut().filter(|step| step.noun == "service") {
            let old = view.service_by_name(&step.name).map(|service| &*service.spec);
            if let Some(new) = self.plan.services().find(|service| service.spec.name == step.name) {
                mask(step, old, &new.spec, public);
            }
        }
        self
    }

    /// Masks the values of the stack's secret variables, and names the variables whose deployed values are
    /// private. A client knows neither.
    pub(in crate::control) fn without_secrets(mut self, view: &View, stack: &str) -> Self {
        mask_secret_variables(view, stack, &mut self.steps);
        Self { private_variables: releases::private_variables(view, stack).into_iter().map(str::to_owned).collect(), ..self }
    }

    pub(in crate::control) fn into_response(self, baseline: Baseline) -> pb::DeployStackResponse {
        let (release, origin) = self.release.unwrap_or_default();
        pb::DeployStackResponse {
            steps: self.steps,
            index: baseline.index.0,
            revisions: baseline.revisions.into_iter().collect(),
            warnings: self.warnings,
            changes_records: self.plan.changes_records,
            release,
            origin,
            notes: self.notes,
            awaited_job: self.awaited_job.unwrap_or_default(),
            ticket: self.ticket,
            private_variables: self.private_variables,
        }
    }
}

/// Masks the values of all variables that are not `public`, and leaves out the number of the deploy.
pub(in crate::control) fn mask(step: &mut pb::StackStep, old: Option<&ServiceSpec>, new: &ServiceSpec, public: &BTreeSet<String>) {
    step.fields.retain(|change| !change.field.contains(DEPLOY_LABEL));
    mask_fields(&mut step.fields, old, new, |variable| !public.contains(variable));
}

/// Masks the values of a stack's secret variables, which a spec from before they were stored has in clear.
pub(in crate::control) fn mask_secret_variables(view: &View, stack: &str, steps: &mut [pb::StackStep]) {
    let values = secret_values::variables_of(view, stack).into_iter().map(|variable| variable.value);
    let values = Vec::from_iter(values.filter(|value| value.len() >= MIN_SEARCHED_BYTES));
    steps.iter_mut().for_each(|step| mask_values(&mut step.fields, &values));
}

pub(super) fn step_message(step: &PlanStep) -> pb::StackStep {
    action_message(step.noun, &step.name, &step.action)
}

pub(in crate::control) fn action_message(noun: &str, name: &str, action: &StepAction) -> pb::StackStep {
    let (action, fields) = match action {
        StepAction::Create => (pb::stack_step::Action::Create, Vec::new()),
        StepAction::Update(fields) => (pb::stack_step::Action::Update, fields.iter().map(field_change_message).collect()),
        StepAction::Remove => (pb::stack_step::Action::Remove, Vec::new()),
    };
    pb::StackStep { action: action.into(), noun: noun.to_owned(), name: name.to_owned(), fields, safety: String::new() }
}

pub(in crate::control) fn refused(Refusal { is_missing, what, hint }: Refusal) -> ApiError {
    if is_missing { ApiError::new(ApiErrorKind::NotFound, code::NOT_FOUND, what) } else { ApiError::precondition(what) }.hint(hint)
}
