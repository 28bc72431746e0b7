//! The contract between the services: the saga's commands, and the replies to them.
//!
//! Two versions run side by side during a deploy, and replies are stored as events for good.
//! So add only optional fields, and deploy the readers of a new variant before its writers.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Message<T> {
    pub order: Uuid,
    #[serde(flatten)]
    pub body: T,
}

/// The steps of an order, in their sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Stock,
    Payment,
    Invoice,
}

impl Step {
    pub const ALL: [Self; 3] = [Self::Stock, Self::Payment, Self::Invoice];

    /// The service that performs it.
    pub fn service(self) -> &'static str {
        match self {
            Self::Stock => "inventory",
            Self::Payment => "payments",
            Self::Invoice => "invoices",
        }
    }
}

/// What the saga asks of a service. `T` is that service's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Command<T> {
    Perform(T),
    Compensate,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReserveStock {
    pub lines: Vec<Line>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TakePayment {
    pub cents: i64,
    pub card: Card,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IssueInvoice {
    pub cents: i64,
    pub customer: String,
    pub address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Reply {
    StockReserved {
        lines: Vec<PricedLine>,
    },
    PaymentTaken {
        cents: i64,
    },
    InvoiceIssued {
        number: i64,
    },
    /// The step has changed nothing.
    Refused {
        step: Step,
        reason: String,
    },
    /// The step has no effect any more, and never will have.
    Compensated {
        step: Step,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    pub sku: String,
    pub quantity: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PricedLine {
    pub sku: String,
    pub quantity: i32,
    /// For the whole quantity.
    pub cents: i64,
}

/// The test cards of the sample payment service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Card {
    Approved,
    Declined,
    /// Is charged, but the saga never hears of it.
    NoAnswer,
}

/// An entry of the catalogue, as the inventory serves it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Product {
    pub sku: String,
    pub name: String,
    pub price_cents: i64,
    pub available: i32,
}
