//! Operations of senders. An event enters the model with the first reply that accepts it, and never again.

use crate::life::Checked;
use crate::life::calendar::{BUCKET, DAY, HOUR, MINUTE, SECOND, floor, timestamp};
use crate::life::cluster::PATIENCE;
use crate::life::doors::{Door, Identity, Post, Times};
use crate::life::members::REGION_LAG;
use crate::life::operations::Life;
use crate::life::schedule::Quirk;
use crate::life::traffic::{self, Event, SITES};

/// Post that a sender may repeat.
pub(crate) struct SentPost {
    post: Post,
    is_accepted: Vec<bool>,
    /// End of the time for which a repetition is recognised.
    pub(crate) repeat_until: i64,
}

impl Life<'_> {
    pub(crate) fn post(&mut self) -> Checked {
        for _ in 0..self.dice.between(1, 2) {
            let door = self.draw_door();
            let post = self.draw_post(door, true);
            self.deliver(post)?;
        }
        Ok(())
    }

    /// Posts events that a cluster accepts also without its store, or without one of its nodes.
    pub(crate) fn post_in_trouble(&mut self) -> Checked {
        let door = self.dice.pick(&[Door::Blocks, Door::Rows, Door::Json(Identity::None, Times::Given)]);
        let post = self.draw_post(door, false);
        self.deliver(post)
    }

    pub(crate) fn interrupt_post(&mut self) -> Checked {
        let door = match self.draw_door() {
            Door::Json(Identity::None, times) => Door::Json(Identity::Key, times),
            door => door,
        };
        let post = self.draw_post(door, false);
        let member = self.receiver(door);
        self.cluster.interrupt(&mut self.dice, |host| post.clone().send(host, member));
        if self.dice.one_in(2) {
            let node = self.dice.index(self.cluster.nodes.len());
            self.cluster.kill_node(node);
            self.cluster.start_node(node);
        } else if self.dice.one_in(2) {
            self.cluster.restart_coordinators();
        }
        self.deliver(post)?;
        self.cluster.until_active()
    }

    /// Sends earlier posts again, to any member. A refusal is as good as a duplicate.
    pub(crate) fn repeat_posts(&mut self) {
        let now = self.cluster.now();
        let posts: Vec<usize> =
            (0..self.posts.len()).filter(|&at| now < self.posts[at].repeat_until).collect();
        if posts.is_empty() {
            return;
        }
        let latest = &posts[posts.len().saturating_sub(self.dice.pick(&[3, 100]))..];
        for at in self.dice.several(latest, 3) {
            let post = self.posts[at].post.clone();
            let member = self.receiver(post.door);
            let reply = self.cluster.run(|host| post.clone().send(host, member.clone()));
            self.cluster.note(format!("  repeat post {} at {member}: rejected {reply:?}", post.number));
            if let Ok(rejected) = reply {
                self.acknowledge(at, &rejected);
            }
        }
        self.wait_for_regions();
    }

    pub(crate) fn post_many_values(&mut self) -> Checked {
        let time = self.draw_time(false);
        let events = traffic::many_values(&mut self.dice, &self.schedule.quirks, SITES[0], time);
        let door = self.dice.pick(&[Door::Blocks, Door::Rows]);
        let post = self.seal(door, events);
        self.deliver(post)
    }

    pub(crate) fn post_many_sites(&mut self) -> Checked {
        let time = self.draw_time(false);
        let mut events: Vec<Event> =
            (0..1_010).map(|number| Event::view(&format!("{number}.example"), "/", time)).collect();
        let site = traffic::site(&mut self.dice, &self.schedule.quirks);
        events.push(Event::view(&site, "/", time));
        let post = self.seal(Door::Rows, events);
        self.deliver(post)
    }

    pub(crate) fn post_viral_page(&mut self) -> Checked {
        let time = self.draw_time(false);
        let events = ["ann", "bob"]
            .map(|name| Event { visitor: name.to_owned(), ..Event::view(SITES[0], "/news/", time) });
        let post = Post { copies: 8_200, ..self.seal(Door::Blocks, events.to_vec()) };
        self.deliver(post)
    }

    pub(crate) fn spool_at_edge(&mut self) -> Checked {
        // A new edge needs a node first.
        let first = self.draw_post(Door::Edge, false);
        self.deliver(first)?;
        self.cluster.kill_nodes();
        let spooled = self.draw_post(Door::Edge, false);
        self.send(spooled)?;
        self.cluster.restart_edge();
        self.cluster.pass(self.dice.pick(&[MINUTE, HOUR]));
        self.cluster.start_nodes()?;
        self.until_edge_has_delivered()
    }

    fn draw_door(&mut self) -> Door {
        let mut doors = vec![Door::Blocks, Door::Rows, Door::Edge];
        doors.extend(
            [Identity::None, Identity::Key, Identity::Ids].map(|identity| Door::Json(identity, Times::Given)),
        );
        if self.schedule.quirks.contains(&Quirk::ReceiverTimes) {
            doors.extend([Door::Json(Identity::Key, Times::Sent), Door::Json(Identity::Ids, Times::Sent)]);
            // The model must know the bucket in which the post arrives.
            if self.cluster.now() % BUCKET < 4 * MINUTE {
                doors.push(Door::Json(Identity::Ids, Times::Absent));
            }
        }
        self.dice.pick(&doors)
    }

    /// Draws the time of an event: of this moment, late, beside an earlier event, or perhaps too late.
    pub(crate) fn draw_time(&mut self, may_be_too_late: bool) -> i64 {
        let now = self.cluster.now();
        let oldest = now - if may_be_too_late { 120 * DAY } else { self.cluster.accepted_age() };
        let earlier = self.model.events.iter().map(|counted| counted.event.time);
        let earlier: Vec<i64> = earlier.filter(|&time| time >= oldest).collect();
        let reach = match self.dice.index(6) {
            0 | 1 if !earlier.is_empty() => return self.dice.pick(&earlier),
            2 => self.dice.pick(&[3 * DAY, 12 * DAY, 120 * DAY]),
            3 => 30 * HOUR,
            _ => 8 * MINUTE,
        };
        self.dice.between(oldest.max(now - reach), now)
    }

    fn draw_post(&mut self, door: Door, may_be_too_late: bool) -> Post {
        let now = self.cluster.now();
        let quirks = &self.schedule.quirks;
        let site = traffic::site(&mut self.dice, quirks);
        let count = self.dice.pick(&[1, 4, 10, 16]);
        // Events are cheap, but each bucket costs a commit.
        let mut times = Vec::new();
        for _ in 0..3 {
            times.push(match door {
                Door::Json(_, Times::Absent) => now,
                // The time of arrival is added, and must not reach the next bucket.
                Door::Json(_, Times::Sent) => {
                    floor(now - self.dice.between(10 * MINUTE, HOUR), BUCKET) + MINUTE
                }
                Door::Edge => now - self.dice.between(0, 20 * MINUTE),
                Door::Blocks => self.draw_time(may_be_too_late && count == 1),
                _ => self.draw_time(may_be_too_late),
            });
        }
        let mut events = Vec::new();
        for _ in 0..count {
            let time = self.dice.pick(&times);
            let mut event = Event::draw(&mut self.dice, quirks, &site, time);
            if door == Door::Edge {
                // The marks of visits, which the model lacks, could carry these into another bucket.
                event.dimensions.retain(|name, _| matches!(*name, "country" | "device"));
                if event.visitor.is_empty() {
                    event.visitor = "gus".to_owned();
                }
            }
            events.push(event);
        }
        self.seal(door, events)
    }

    pub(crate) fn seal(&mut self, door: Door, events: Vec<Event>) -> Post {
        self.sealed_posts += 1;
        let number = self.sealed_posts;
        let shown = events.iter().take(12).map(|event| format!("{} {:.0}", event.url, timestamp(event.time)));
        self.cluster.note(format!(
            "  post {number}, {door:?}, {}: {}",
            events[0].site,
            shown.collect::<Vec<_>>().join(", ")
        ));
        Post {
            number,
            door,
            events,
            copies: 1,
            sealed_at: self.cluster.now(),
            keeps_page: self.cluster.shared.keeps_page,
        }
    }

    /// Returns the IP address of a running member that has this door.
    pub(crate) fn receiver(&mut self, door: Door) -> String {
        match door {
            Door::Edge => self.cluster.edge.ip.clone(),
            Door::Json(..) => self.any_coordinator(),
            Door::Blocks | Door::Rows => {
                let machines = self.cluster.nodes.iter().map(|node| &node.machine);
                let running: Vec<_> =
                    machines.filter(|machine| self.cluster.world.is_running(machine.host)).collect();
                self.dice.pick(&running).ip.clone()
            }
        }
    }

    /// Sends a post, and waits until complete answers must have it.
    pub(crate) fn deliver(&mut self, post: Post) -> Checked {
        let door = post.door;
        self.send(post)?;
        if door == Door::Edge {
            return self.until_edge_has_delivered();
        }
        self.wait_for_regions();
        Ok(())
    }

    /// Sends a post until it is acknowledged.
    fn send(&mut self, post: Post) -> Checked {
        let member = self.receiver(post.door);
        let rejected = loop {
            match self.cluster.run(|host| post.clone().send(host, member.clone())) {
                Ok(rejected) => break rejected,
                Err(error) if self.cluster.now() > post.sealed_at + PATIENCE => {
                    return Err(format!("a post is refused: {error}"));
                }
                Err(_) => self.cluster.wait(SECOND),
            }
        };
        self.cluster
            .note(format!("  post {} is acknowledged by {member}, rejected {rejected:?}", post.number));
        if let Some(at) =
            rejected.iter().find(|&&at| post.sealed_at - post.events[at].time <= self.cluster.accepted_age())
        {
            return Err(format!("an event is rejected without need: {:?}", post.events[*at]));
        }
        let repeat_until = match post.door {
            // An edge remembers posts only while it runs.
            Door::Json(Identity::None, _) | Door::Edge => 0,
            Door::Json(_, Times::Sent | Times::Absent) => post.sealed_at + self.cluster.accept_late(),
            _ => i64::MAX,
        };
        self.posts.push(SentPost { is_accepted: vec![false; post.events.len()], post, repeat_until });
        self.acknowledge(self.posts.len() - 1, &rejected);
        Ok(())
    }

    fn acknowledge(&mut self, at: usize, rejected: &[usize]) {
        let SentPost { post, is_accepted, .. } = &mut self.posts[at];
        let keeps_page =
            if post.door == Door::Blocks { post.keeps_page } else { self.cluster.shared.keeps_page };
        for (position, event) in post.events.iter().enumerate() {
            if !rejected.contains(&position) && !is_accepted[position] {
                is_accepted[position] = true;
                self.model.acknowledge(event.clone(), post.copies, keeps_page);
            }
        }
    }

    /// Shortens the time for repetitions after a change of `accept_late`.
    pub(crate) fn limit_repetitions(&mut self) {
        for sent in self.posts.iter_mut().filter(|sent| sent.repeat_until != i64::MAX) {
            sent.repeat_until = sent.repeat_until.min(sent.post.sealed_at + self.cluster.accept_late());
        }
    }

    fn until_edge_has_delivered(&mut self) -> Checked {
        self.ask_until_delivered()?;
        self.wait_for_regions();
        Ok(())
    }

    pub(crate) fn wait_for_regions(&mut self) {
        if self.cluster.regions.len() > 1 {
            self.cluster.wait(REGION_LAG);
        }
    }
}
