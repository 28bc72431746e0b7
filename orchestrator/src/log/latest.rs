//! A watch channel like tokio's, but with waiters woken in FIFO order. Tokio wakes them in random
//! order, which would make simulations non-deterministic.

use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt as _;
use openraft::async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use tokio::sync::Notify;
use tokio::sync::watch::{self, Ref};
use tokio::task::unconstrained;

/// Changes the value.
pub struct Sender<T> {
    value: watch::Sender<T>,
    waiters: Waiters,
}

/// Sees the value, and waits for it.
pub struct Receiver<T> {
    value: watch::Receiver<T>,
    waiters: Arc<Notify>,
}

/// The waiters. They are woken when a sender is dropped, because it may have been the last.
#[derive(Clone)]
struct Waiters(Arc<Notify>);

impl Drop for Waiters {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

/// Both ends of a new one.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    /// A sender without receivers.
    pub fn new(value: T) -> Sender<T> {
        let waiters = Waiters(Arc::new(Notify::new()));
        Sender { value: watch::Sender::new(value), waiters }
    }

    /// A new receiver; the current value counts as seen.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver { value: self.value.subscribe(), waiters: self.waiters.0.clone() }
    }

    /// Changes the value, and wakes the waiters if `modify` returns true.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let modified = self.value.send_if_modified(modify);
        if modified {
            self.waiters.0.notify_waiters();
        }
        modified
    }
}

impl<T> Receiver<T> {
    /// Borrows the value. Hold it briefly, because it blocks writers.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    /// Like [`Receiver::borrow`]; [`Receiver::changed`] waits for a newer one then.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.value.borrow_and_update()
    }

    /// Waits for a value that has not been seen.
    ///
    /// # Errors
    /// When no sender is left.
    pub async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        loop {
            let mut woken = pin!(self.waiters.notified());
            // Register before checking, so that no change is missed.
            woken.as_mut().enable();
            if let Some(changed) = unconstrained(self.value.changed()).now_or_never() {
                return changed;
            }
            woken.await;
        }
    }

    /// Waits until the value is as `expected`, and returns it.
    ///
    /// # Errors
    /// When no sender is left, and the last value is not.
    pub async fn wait_for(
        &mut self,
        mut expected: impl FnMut(&T) -> bool,
    ) -> Result<T, watch::error::RecvError>
    where
        T: Clone,
    {
        loop {
            {
                let value = self.borrow_and_update();
                if expected(&value) {
                    return Ok(value.clone());
                }
            }
            self.changed().await?;
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender { value: self.value.clone(), waiters: self.waiters.clone() }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { value: self.value.clone(), waiters: self.waiters.clone() }
    }
}

/// For Raft's own values.
pub(crate) struct Latest;

impl Watch for Latest {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        channel(init)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Latest, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.value.send(value).map_err(|error| SendError(error.0))?;
        self.waiters.0.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        Sender::send_if_modified(self, modify)
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Sender::subscribe(self)
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Latest, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        Receiver::changed(self).await.map_err(|_| RecvError(()))
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        Receiver::borrow(self)
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        Receiver::borrow_and_update(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiters_are_woken_in_their_order() {
        let (sender, receiver) = channel(0);
        let (woken, mut order) = tokio::sync::mpsc::unbounded_channel();
        for number in 0..50 {
            let (mut receiver, woken) = (receiver.clone(), woken.clone());
            tokio::spawn(async move {
                receiver.wait_for(|value| *value == 1).await.expect("a sender");
                woken.send(number).expect("somebody listens");
            });
        }
        // All of them wait.
        tokio::task::yield_now().await;
        sender.send_if_modified(|value| {
            *value = 1;
            true
        });
        for number in 0..50 {
            assert_eq!(order.recv().await, Some(number));
        }
    }

    #[tokio::test]
    async fn receiver_wakes_when_last_sender_drops() {
        let (sender, mut receiver) = channel(0);
        let other = sender.clone();
        let waits = tokio::spawn(async move { receiver.changed().await });
        tokio::task::yield_now().await;
        drop(sender);
        tokio::task::yield_now().await;
        assert!(!waits.is_finished(), "one sender is left");
        drop(other);
        waits.await.expect("it ends").expect_err("none is left");
    }
}
