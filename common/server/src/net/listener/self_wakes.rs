//! Futures that wake themselves, as hyper's connection does when a handler takes the body of a request.
//!
//! The runtime takes such a wake for a sign of overload. It puts the task at the end of its queue and wakes another thread, which steals
//! the task. That costs system calls for each request, and moves its memory between cores.
//!
//! Invariant: a poll of the future follows each wake.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Polls in a row, after which other tasks get their turn.
const MAX_POLLS: usize = 2;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Waker that reaches the task only between polls.
struct WakeFilter {
    state: AtomicU8,
    task: Waker,
}

impl Wake for WakeFilter {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == IDLE {
            self.task.wake_by_ref();
        }
    }
}

/// Runs a future, and polls it again at once if it was woken during a poll. The call must stay in one task.
pub(super) async fn absorb<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let filter = Arc::new(WakeFilter { state: AtomicU8::new(IDLE), task });
    let waker = Waker::from(Arc::clone(&filter));
    poll_fn(|context| {
        for _ in 0..MAX_POLLS {
            // Unlike a store, a swap sees what the last waker has written.
            filter.state.swap(POLLING, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if filter.state.swap(IDLE, Ordering::AcqRel) != WOKEN || polled.is_ready() {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use tokio::sync::oneshot;

    #[derive(Default)]
    struct CountedWakes(AtomicU8);

    impl Wake for CountedWakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_task_is_woken_only_after_too_many_polls() {
        for (mut yields, expected) in [(MAX_POLLS - 1, (Poll::Ready(()), 0)), (MAX_POLLS, (Poll::Pending, 1))]
        {
            let wakes = Arc::new(CountedWakes::default());
            let waker = Waker::from(Arc::clone(&wakes));
            let future = pin!(poll_fn(|context| {
                if yields == 0 {
                    return Poll::Ready(());
                }
                yields -= 1;
                context.waker().wake_by_ref();
                context.waker().wake_by_ref();
                Poll::Pending
            }));
            let polled = pin!(absorb(future)).poll(&mut Context::from_waker(&waker));
            assert_eq!((polled, wakes.0.load(Ordering::Relaxed)), expected);
        }
    }

    #[test]
    fn a_wake_between_polls_reaches_the_task() {
        let wakes = Arc::new(CountedWakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let (sender, mut receiver) = oneshot::channel();
        let mut absorbing = pin!(absorb(Pin::new(&mut receiver)));
        assert!(absorbing.as_mut().poll(&mut context).is_pending());
        sender.send(7).unwrap();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert_eq!(absorbing.poll(&mut context), Poll::Ready(Ok(7)));
    }
}
