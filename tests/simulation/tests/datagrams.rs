//! Datagrams between hosts.
#![allow(clippy::unwrap_used, reason = "a test")]

use super::common;

use common::idle;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_simulation::{HostContext, HostId, LinkQuality, World};

type Received = Arc<Mutex<Vec<u32>>>;
const COUNT: u32 = 2000;

/// Starts a host that records numbers, and one that sends them, 100 a second.
fn two(seed: u64, quality: LinkQuality) -> (World, HostId, HostId, Received) {
    let mut world = World::new(seed);
    let received = Received::default();
    let to = world.add_host("to");
    let from = world.add_host("from");
    world.set_link(to, from, quality);
    let noted = Arc::clone(&received);
    world.start(to, |context| async move {
        let socket = context.datagrams(9).unwrap();
        assert!(context.datagrams(9).is_err(), "the port is in use");
        loop {
            let (bytes, from) = socket.receive().await.unwrap();
            assert_eq!(from.to_string(), "10.0.0.2:8");
            noted.lock().push(u32::from_le_bytes(bytes.as_ref().try_into().unwrap()));
        }
    });
    world.start(from, |context: HostContext| async move {
        let socket = context.datagrams(8).unwrap();
        for number in 0..COUNT {
            socket.send(&number.to_le_bytes(), "10.0.0.1:9".parse().unwrap()).unwrap();
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        idle(context).await;
    });
    (world, to, from, received)
}

fn received(seed: u64, quality: LinkQuality) -> Vec<u32> {
    let (mut world, _, _, received) = two(seed, quality);
    world.run_for(Duration::from_secs(25));
    received.lock().clone()
}

fn share(count: usize) -> f64 {
    count as f64 / f64::from(COUNT)
}

#[test]
fn on_a_good_network_all_arrive_once_and_in_order() {
    assert_eq!(received(1, LinkQuality::default()), (0..COUNT).collect::<Vec<_>>());
}

#[test]
fn loss_duplicates_and_stragglers_have_the_configured_frequency() {
    let lossy = received(2, LinkQuality { loss: 0.2, ..LinkQuality::default() });
    assert!((0.76..0.84).contains(&share(lossy.len())), "{}", lossy.len());

    let twice = received(3, LinkQuality { duplicates: 0.1, ..LinkQuality::default() });
    assert!((1.08..1.12).contains(&share(twice.len())), "{}", twice.len());

    let latency = Duration::from_millis(1)..Duration::from_millis(30);
    let late = received(4, LinkQuality { stragglers: 0.1, latency, ..LinkQuality::default() });
    let overtaken = late.windows(2).filter(|pair| pair[0] > pair[1]).count();
    assert!((0.05..0.6).contains(&share(overtaken)), "{overtaken}");
    assert_eq!(late.len(), COUNT as usize);
}

#[test]
fn a_cut_drops_datagrams_in_its_direction_only() {
    for (one_way, expected) in [(false, 1900), (true, 2000)] {
        let (mut world, to, from, received) = two(5, LinkQuality::default());
        world.run_for(Duration::from_secs(1));
        if one_way {
            world.cut_one_way(&[to], &[from])
        } else {
            world.cut(&[from], &[to])
        }
        world.run_for(Duration::from_secs(1));
        world.heal();
        world.run_for(Duration::from_secs(20));
        assert_eq!(received.lock().len(), expected);
    }
}

#[test]
fn a_receiver_that_does_not_read_buffers_some_datagrams() {
    let (mut world, to, _, received) = two(6, LinkQuality::default());
    world.run_for(Duration::from_millis(50));
    world.pause(to, Duration::from_secs(10));
    world.run_for(Duration::from_secs(25));
    let received = received.lock();
    assert!((1250..1265).contains(&received.len()), "{}", received.len());
}
