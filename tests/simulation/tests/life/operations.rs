//! One life: the operations of a schedule, each followed by questions.

use crate::life::Checked;
use crate::life::calendar::{DAY, HOUR, MINUTE, SECOND, floor};
use crate::life::cluster::Cluster;
use crate::life::commands::Backup;
use crate::life::dice::Dice;
use crate::life::logs::Log;
use crate::life::model::Model;
use crate::life::schedule::{Operation, Schedule, Shape};
use crate::life::sending::SentPost;
use tidemark_history::store::faults::Faults;

/// Random questions after each operation, beside the census, the live one and that about stories.
const QUESTIONS: usize = 3;

pub(crate) struct Life<'a> {
    pub(crate) schedule: &'a Schedule,
    pub(crate) dice: Dice,
    pub(crate) cluster: Cluster,
    pub(crate) model: Model,
    pub(crate) posts: Vec<SentPost>,
    pub(crate) sealed_posts: usize,
    pub(crate) log: Option<Log>,
    pub(crate) backup: Option<Backup>,
    /// Start of the first day that no setting of any node has let expire so far.
    pub(crate) expired_before: i64,
    /// Start of the first day that cannot be in an anonymous month.
    pub(crate) anonymous_before: i64,
    /// Days before this time may have lost their raw events.
    pub(crate) raw_expired_before: i64,
    pub(crate) compared_answers: usize,
}

impl<'a> Life<'a> {
    pub(crate) fn new(schedule: &'a Schedule) -> Self {
        let mut dice = Dice::new(!schedule.seed);
        Self {
            schedule,
            cluster: Cluster::new(&mut dice, schedule.shape),
            dice,
            model: Model::default(),
            posts: Vec::new(),
            sealed_posts: 0,
            log: None,
            backup: None,
            expired_before: 0,
            anonymous_before: 0,
            raw_expired_before: 0,
            compared_answers: 0,
        }
    }

    pub(crate) fn run(&mut self) -> Checked {
        self.cluster.note(format!("{:?} with {:?}", self.schedule.shape, self.schedule.quirks));
        self.cluster.restart_coordinators();
        self.cluster.restart_edge();
        self.cluster.start_nodes()?;
        self.note_ages();
        // Only a site with events can have a goal.
        self.publish()?;
        self.add_goal()?;
        for &(operation, seed) in &self.schedule.steps {
            self.dice = Dice::new(seed);
            self.cluster.note(format!("{operation:?}"));
            let question = if operation == Operation::Publish {
                self.draw_story_question()
            } else {
                self.draw_question()
            };
            let live = self.subscribe(question);
            self.perform(operation)?;
            self.note_ages();
            self.ask(&self.census())?;
            for _ in 0..QUESTIONS {
                let question = self.draw_question();
                self.ask(&question)?;
            }
            let question = self.draw_story_question();
            self.ask(&question)?;
            self.check_live(&live)?;
        }
        self.cluster.commit()?;
        for region in 0..self.cluster.regions.len() {
            self.verify(region)?;
        }
        if self.compared_answers < 2 * self.schedule.steps.len() {
            return Err(format!("only {} answers were compared", self.compared_answers));
        }
        Ok(())
    }

    pub(crate) fn summary(&self) -> String {
        let days = self.cluster.world.elapsed().as_secs() / 86_400;
        let events: usize = self.model.events.iter().map(|counted| counted.copies).sum();
        format!(
            "{:?}, {days} days, {events} events, {} answers compared, merges killed in {:?}",
            self.schedule.shape, self.compared_answers, self.cluster.killed_merges
        )
    }

    fn perform(&mut self, operation: Operation) -> Checked {
        match operation {
            Operation::Pass(time) => self.cluster.pass_and_kill_merge(time, &mut self.dice)?,
            Operation::Post => self.post()?,
            Operation::Correct => self.correct()?,
            Operation::RemoveSite => self.remove_site()?,
            Operation::Publish => self.publish()?,
            Operation::UsualWeeks => self.live_usual_weeks()?,
            Operation::InterruptPost => self.interrupt_post()?,
            Operation::RepeatPost => self.repeat_posts(),
            Operation::ManyValues => self.post_many_values()?,
            Operation::ManySites => self.post_many_sites()?,
            Operation::ViralPage => self.post_viral_page()?,
            Operation::SpoolAtEdge => self.spool_at_edge()?,
            Operation::GrowLog => self.grow_log()?,
            Operation::InterruptImport => self.interrupt_import()?,
            Operation::ImportOldDays => self.import_old_days()?,
            Operation::StoreAway => self.take_store_away()?,
            Operation::NodeAway => self.take_node_away()?,
            Operation::CutRegions => self.cut_regions()?,
            Operation::RestartAll => self.restart_all()?,
            Operation::ChangeOneNode => self.change_one_node()?,
            Operation::ChangeAllNodes => self.change_all_nodes()?,
            Operation::Compact => self.compact()?,
            Operation::Retain => self.retain()?,
            Operation::Forget => self.forget()?,
            Operation::Rebuild => self.rebuild()?,
            Operation::BackUp => self.back_up()?,
            Operation::GoBack => self.go_back()?,
            Operation::ReplaceStore => self.replace_store()?,
            Operation::MoveStore => self.move_store()?,
        }
        Ok(())
    }

    pub(crate) fn pass(&mut self, time: i64) {
        self.cluster.pass(time);
        self.note_ages();
    }

    pub(crate) fn pass_any(&mut self, times: &[i64]) {
        let time = self.dice.pick(times);
        self.pass(time);
    }

    /// Notes what the settings may have done to old events so far.
    pub(crate) fn note_ages(&mut self) {
        // The margin is for the questions that follow.
        let soon = self.cluster.now() + HOUR;
        for node in &self.cluster.nodes {
            self.expired_before = self.expired_before.max(floor(soon, DAY) - node.settings.keep_days * DAY);
            let oldest_raw = floor(soon, DAY) - node.settings.keep_raw_days * DAY;
            self.raw_expired_before = self.raw_expired_before.max(oldest_raw);
            if self.cluster.shared.is_anonymous {
                self.anonymous_before = self.anonymous_before.max(oldest_raw);
            }
        }
        for counted in &mut self.model.events {
            counted.may_be_anonymous = counted.event.time < self.anonymous_before;
        }
    }

    fn ask_some_in_trouble(&mut self) -> Checked {
        self.note_ages();
        self.ask_in_trouble(&self.census())?;
        let question = self.draw_question();
        self.ask_in_trouble(&question)
    }

    fn compact(&mut self) -> Checked {
        self.cluster.commit()?;
        self.cluster.pass_and_kill_merge(26 * HOUR, &mut self.dice)
    }

    fn take_store_away(&mut self) -> Checked {
        let region = self.any_region();
        let faults = if self.dice.one_in(2) {
            Faults { away: true, ..Faults::default() }
        } else {
            Faults { is_unmounted: true, ..Faults::default() }
        };
        self.cluster.note(format!("  the store of region {region} has {faults:?}"));
        self.cluster.regions[region].store.set(faults);
        self.post_in_trouble()?;
        if self.dice.one_in(2) {
            let node = self.dice.index(self.cluster.nodes.len());
            self.cluster.stop_node(node, &mut self.dice)?;
            self.cluster.start_node(node);
            self.cluster.wait(10 * SECOND);
        }
        self.repeat_posts();
        self.pass_any(&[SECOND, 10 * MINUTE, 50 * HOUR]);
        self.ask_some_in_trouble()?;
        self.cluster.note("  the store is back".to_owned());
        self.cluster.regions[region].store.set(Faults::default());
        self.cluster.until_active()
    }

    fn take_node_away(&mut self) -> Checked {
        let node = self.dice.index(self.cluster.nodes.len());
        self.cluster.stop_node(node, &mut self.dice)?;
        self.ask_some_in_trouble()?;
        if self.schedule.shape == Shape::ThreeNodes {
            self.post_in_trouble()?;
            self.ask(&self.census())?;
        }
        self.pass_any(&[SECOND, 10 * MINUTE, 50 * HOUR]);
        self.ask_some_in_trouble()?;
        self.cluster.start_node(node);
        self.ask_some_in_trouble()?;
        self.cluster.until_active()
    }

    fn cut_regions(&mut self) -> Checked {
        let [first, second] = [0, 1].map(|region| self.cluster.hosts_in(region));
        self.cluster.world.cut(&first, &second);
        self.post_in_trouble()?;
        self.repeat_posts();
        self.pass_any(&[SECOND, 70 * MINUTE, 26 * HOUR]);
        self.ask_some_in_trouble()?;
        self.cluster.note("  the link is back".to_owned());
        self.cluster.world.heal();
        Ok(())
    }

    fn restart_all(&mut self) -> Checked {
        for node in 0..self.cluster.nodes.len() {
            self.cluster.stop_node(node, &mut self.dice)?;
        }
        self.cluster.restart_coordinators();
        self.cluster.start_nodes()
    }

    fn change_one_node(&mut self) -> Checked {
        let node = self.dice.index(self.cluster.nodes.len());
        let settings = &mut self.cluster.nodes[node].settings;
        *settings = settings.changed(&mut self.dice, self.schedule.shape);
        self.limit_repetitions();
        self.cluster.restart_node(node, &mut self.dice)
    }

    fn change_all_nodes(&mut self) -> Checked {
        let settings = self.cluster.nodes[0].settings.changed(&mut self.dice, self.schedule.shape);
        let shared = self.cluster.shared.changed(&mut self.dice);
        for node in &mut self.cluster.nodes {
            node.settings = settings;
        }
        // A node with the new retention may run beside one with the old form of months.
        self.note_ages();
        self.cluster.shared = shared;
        self.limit_repetitions();
        for node in 0..self.cluster.nodes.len() {
            self.cluster.restart_node(node, &mut self.dice)?;
        }
        self.cluster.restart_coordinators();
        self.cluster.restart_edge();
        Ok(())
    }
}
