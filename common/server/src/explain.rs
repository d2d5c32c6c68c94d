//! Steps of a query that is explained, with their rows, bytes and time.
//!
//! Steps nest like the spans of a trace: code within [`Step::run`] finds that step as [`Step::current`]. Other tasks and threads do not inherit
//! it. If the query is not explained, all steps are inert: they allocate nothing, format nothing, and never read the clock.

use parking_lot::Mutex;
use std::fmt::Display;
use std::sync::Arc;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Steps of one query. A node reports about 20 for a request.
const MAX_STEPS: usize = 2_000;

tokio::task_local! {
    static CURRENT: Running;
}

/// Step of a query. Cheap to clone. The default is inert.
#[derive(Clone, Debug, Default)]
pub struct Step {
    tree: Option<Arc<Mutex<StepTree>>>,
    index: usize,
}

impl Step {
    /// Starts to explain a query. The root itself is not reported.
    pub fn root() -> Self {
        let tree = StepTree { entries: vec![StepEntry::default()], left_out: 0 };
        Self { tree: Some(Arc::new(Mutex::new(tree))), index: 0 }
    }

    /// Returns the innermost step that runs the calling code.
    pub fn current() -> Self {
        CURRENT.try_with(|running| running.0.clone()).unwrap_or_default()
    }

    /// Adds a part to the current step.
    pub fn new(name: impl Display) -> Self {
        let parent = Self::current();
        let added = parent.with_tree(|tree| {
            tree.add(parent.index, v1::PlanStep { name: name.to_string(), ..v1::PlanStep::default() })
        });
        added.flatten().map_or_else(Self::default, |index| Self { index, ..parent })
    }

    /// Returns false if the step is inert.
    pub fn is_recorded(&self) -> bool {
        self.tree.is_some()
    }

    /// Runs work as this step. Its time counts from this call until the future is dropped. Runs that overlap count once.
    pub fn run<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        self.update(StepEntry::start);
        CURRENT.scope(Running(self.clone()), work)
    }

    /// Replaces the note.
    pub fn note(&self, note: impl Display) {
        self.update(|entry| entry.step.note = note.to_string());
    }

    /// Adds to a named number of this step.
    pub fn count(&self, name: &str, number: u64) {
        if number > 0 {
            self.update(|entry| *entry.step.counts.entry(name.to_owned()).or_default() += number);
        }
    }

    /// Adds scanned rows to this step and to those that it is a part of.
    pub fn add_rows(&self, rows: u64) {
        self.with_tree(|tree| tree.add_cost(self.index, rows, 0));
    }

    /// Adds bytes of files to this step and to those that it is a part of.
    pub fn add_bytes(&self, bytes: u64) {
        self.with_tree(|tree| tree.add_cost(self.index, 0, bytes));
    }

    /// Adds the steps that another member has reported, as parts of this one.
    pub fn attach(&self, steps: Vec<v1::PlanStep>) {
        self.with_tree(|tree| {
            for step in steps {
                if step.depth == 0 {
                    tree.add_cost(self.index, step.rows, step.bytes);
                }
                tree.add(self.index, step);
            }
        });
    }

    /// Returns the parts of this step, each followed by its own parts.
    pub fn to_wire(&self) -> Vec<v1::PlanStep> {
        let mut steps = Vec::new();
        self.with_tree(|tree| {
            tree.list_parts(self.index, 0, &mut steps);
            if tree.left_out > 0 {
                let note = format!("at least {}; the sums may lack their costs", tree.left_out);
                steps.push(v1::PlanStep { name: "steps left out".to_owned(), note, ..Default::default() });
            }
        });
        steps
    }

    fn update(&self, change: impl FnOnce(&mut StepEntry)) {
        self.with_tree(|tree| change(&mut tree.entries[self.index]));
    }

    fn with_tree<T>(&self, work: impl FnOnce(&mut StepTree) -> T) -> Option<T> {
        Some(work(&mut self.tree.as_ref()?.lock()))
    }
}

/// Stops the time of a step, even if its work is cancelled.
struct Running(Step);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.update(StepEntry::stop);
    }
}

#[derive(Debug)]
struct StepTree {
    /// The root comes first.
    entries: Vec<StepEntry>,
    left_out: usize,
}

impl StepTree {
    fn add(&mut self, parent: usize, step: v1::PlanStep) -> Option<usize> {
        let index = self.entries.len();
        if index > MAX_STEPS {
            self.left_out += 1;
            return None;
        }
        self.entries.push(StepEntry { step, parent, ..StepEntry::default() });
        self.entries[parent].parts.push(index);
        Some(index)
    }

    fn add_cost(&mut self, mut index: usize, rows: u64, bytes: u64) {
        while index != 0 {
            let StepEntry { step, parent, .. } = &mut self.entries[index];
            step.rows = step.rows.saturating_add(rows);
            step.bytes = step.bytes.saturating_add(bytes);
            index = *parent;
        }
    }

    fn list_parts(&self, index: usize, depth: u32, steps: &mut Vec<v1::PlanStep>) {
        for &part in &self.entries[index].parts {
            let step = self.entries[part].step.clone();
            // An attached step has its depth on the other member already.
            steps.push(v1::PlanStep { depth: depth.saturating_add(step.depth), ..step });
            self.list_parts(part, depth + 1, steps);
        }
    }
}

#[derive(Debug, Default)]
struct StepEntry {
    step: v1::PlanStep,
    parent: usize,
    parts: Vec<usize>,
    /// Runs in progress, and the start of the first one.
    runs: usize,
    running_since: Option<Instant>,
}

impl StepEntry {
    fn start(&mut self) {
        self.runs += 1;
        self.running_since.get_or_insert_with(Instant::now);
    }

    fn stop(&mut self) {
        self.runs -= 1;
        if let Some(start) = self.running_since.take_if(|_| self.runs == 0) {
            *self.step.time_us.get_or_insert(0) += start.elapsed().as_micros() as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::{sleep, timeout};

    const SECOND: Duration = Duration::from_secs(1);

    async fn explain(work: impl Future) -> Vec<v1::PlanStep> {
        let root = Step::root();
        root.run(work).await;
        root.to_wire()
    }

    #[tokio::test]
    async fn a_step_has_the_costs_of_its_parts_on_any_member() {
        let scan = async { Step::new("source").add_rows(7) };
        let from_node = explain(async { Step::new("pass").run(scan).await }).await;
        let steps = explain(async {
            let request = Step::new("request");
            Step::new("merge").add_bytes(3);
            request.attach(from_node);
        });
        let steps = steps.await;
        let lines: Vec<_> =
            steps.iter().map(|step| (step.depth, &*step.name, step.rows, step.bytes)).collect();
        assert_eq!(lines, [(0, "request", 7, 0), (1, "pass", 7, 0), (2, "source", 7, 0), (0, "merge", 0, 3)]);
    }

    #[tokio::test(start_paused = true)]
    async fn time_counts_once_while_any_run_is_in_progress() {
        let steps = explain(async {
            let step = Step::new("files");
            tokio::join!(step.run(sleep(SECOND)), step.run(sleep(2 * SECOND)));
            sleep(10 * SECOND).await;
            timeout(SECOND, step.run(std::future::pending::<()>())).await.unwrap_err();
            Step::new("not run");
        });
        let times: Vec<_> = steps.await.iter().map(|step| step.time_us).collect();
        assert_eq!(times, [Some(3_000_000), None]);
    }

    #[tokio::test]
    async fn steps_beyond_the_limit_are_reported_as_left_out() {
        for (count, last) in [(MAX_STEPS, ""), (MAX_STEPS + 1, "steps left out"), (9_999, "steps left out")] {
            let steps = explain(async { Step::current().attach(vec![v1::PlanStep::default(); count]) }).await;
            assert_eq!((steps.len(), &*steps.last().unwrap().name), (count.min(MAX_STEPS + 1), last));
        }
    }

    #[test]
    fn an_inert_step_formats_nothing() {
        struct Unprintable;
        impl Display for Unprintable {
            fn fmt(&self, _: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                panic!("formatted");
            }
        }
        let step = Step::new(Unprintable);
        step.note(Unprintable);
        assert_eq!(step.to_wire(), []);
    }
}
