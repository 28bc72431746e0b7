//! An order as a state machine: events in, the next state out. No I/O and no clock.
//!
//! Stock, payment and invoice follow each other. If one is refused, the steps before it are
//! compensated. If one times out, nobody knows whether it happened, so it is compensated too.
//! Compensations run side by side: stock returns to the shelf even while payments are down.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::messages::{Card, Line, PricedLine, Reply, Step};

/// What the customer asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basket {
    pub lines: Vec<Line>,
    pub card: Card,
    #[serde(default)]
    pub address: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Placed {
    pub customer: String,
    pub basket: Basket,
    pub trace_id: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event {
    Placed(Placed),
    TimedOut {
        step: Step,
    },
    #[serde(untagged)]
    Replied(Reply),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Performing(Step),
    /// Never empty.
    Compensating(BTreeSet<Step>),
    Completed,
    Cancelled,
}

impl State {
    /// `None` if the event is repeated or late, and so is no part of the order.
    pub fn after(&self, event: &Event) -> Option<Self> {
        use Event::{Replied, TimedOut};
        use State::{Compensating, Completed, Performing};
        use Step::{Invoice, Payment, Stock};

        Some(match (self, event) {
            (Performing(Stock), Replied(Reply::StockReserved { .. })) => Performing(Payment),
            (Performing(Payment), Replied(Reply::PaymentTaken { .. })) => Performing(Invoice),
            (Performing(Invoice), Replied(Reply::InvoiceIssued { .. })) => Completed,
            (Performing(current), Replied(Reply::Refused { step, .. })) if step == current => {
                Self::compensating(|other| other < step)
            }
            (Performing(current), TimedOut { step }) if step == current => {
                Self::compensating(|other| other <= step)
            }
            (Compensating(open), Replied(Reply::Compensated { step })) if open.contains(step) => {
                Self::compensating(|other| other != step && open.contains(other))
            }
            _ => return None,
        })
    }

    /// The name that clients see.
    pub fn status(&self) -> &'static str {
        match self {
            Self::Performing(_) => "processing",
            Self::Compensating(_) => "cancelling",
            Self::Completed => "completed",
            Self::Cancelled => "cancelled",
        }
    }

    fn compensating(is_open: impl Fn(&Step) -> bool) -> Self {
        let open: BTreeSet<_> = Step::ALL.into_iter().filter(is_open).collect();
        if open.is_empty() { Self::Cancelled } else { Self::Compensating(open) }
    }
}

#[derive(Clone, Debug)]
pub struct Order {
    pub placed: Placed,
    /// Empty until the inventory has named its prices.
    pub priced: Vec<PricedLine>,
    pub state: State,
}

impl Order {
    pub fn new(placed: Placed) -> Self {
        Self { placed, priced: Vec::new(), state: State::Performing(Step::Stock) }
    }

    /// Returns whether the event has changed the order.
    pub fn apply(&mut self, event: &Event) -> bool {
        let Some(next) = self.state.after(event) else { return false };
        self.state = next;
        if let Event::Replied(Reply::StockReserved { lines }) = event {
            self.priced.clone_from(lines);
        }
        true
    }

    pub fn total_cents(&self) -> i64 {
        self.priced.iter().map(|line| line.cents).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(step: Step) -> Event {
        Event::Replied(Reply::Refused { step, reason: String::new() })
    }

    #[test]
    fn step_refused_compensates_only_earlier_steps() {
        let after = |step| State::Performing(step).after(&refused(step));
        assert_eq!(after(Step::Stock), Some(State::Cancelled));
        assert_eq!(after(Step::Payment), Some(State::Compensating([Step::Stock].into())));
    }

    #[test]
    fn step_timed_out_is_compensated_too() {
        let after =
            State::Performing(Step::Invoice).after(&Event::TimedOut { step: Step::Invoice });
        assert_eq!(after, Some(State::Compensating(Step::ALL.into())));
    }

    #[test]
    fn saga_on_every_path_takes_no_event_twice_and_ends() {
        fn explore(state: &State, events: &[Event], taken: &[usize]) {
            let next: Vec<_> = events
                .iter()
                .enumerate()
                .filter_map(|(index, event)| Some((index, state.after(event)?)))
                .collect();
            assert_eq!(next.is_empty(), matches!(state, State::Completed | State::Cancelled));
            for (index, state) in next {
                assert!(!taken.contains(&index), "{:?} counted twice", events[index]);
                explore(&state, events, &[taken, &[index]].concat());
            }
        }
        let mut events = vec![
            Event::Replied(Reply::StockReserved { lines: Vec::new() }),
            Event::Replied(Reply::PaymentTaken { cents: 1 }),
            Event::Replied(Reply::InvoiceIssued { number: 1 }),
        ];
        for step in Step::ALL {
            events.extend([
                refused(step),
                Event::TimedOut { step },
                Event::Replied(Reply::Compensated { step }),
            ]);
        }
        explore(&State::Performing(Step::Stock), &events, &[]);
    }
}
