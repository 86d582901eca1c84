//! The days on which a schedule may fire.

use std::collections::BTreeSet;

use acta_core::value::check_size;
use acta_core::{Error, Result};
use jiff::civil::Date;
use serde::{Deserialize, Serialize};

use crate::internal::text::CountExt;

const MAX_HOLIDAYS: usize = 1_000;

/// The one business day of each month on which a schedule fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum BusinessDay {
    /// The first.
    First,
    /// The last.
    Last,
}

/// A schedule's holidays and business day. Its dates are in the schedule's time zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Calendar {
    /// The days on which it does not fire: `2027-03-26`, or `12-25` for every year.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub holidays: BTreeSet<String>,
    /// It fires only on this business day of each month.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub business_day: Option<BusinessDay>,
}

impl Calendar {
    pub(super) fn is_empty(&self) -> bool {
        self.holidays.is_empty() && self.business_day.is_none()
    }

    pub(super) fn check(&self) -> Result<()> {
        check_size("number of holidays", self.holidays.len(), MAX_HOLIDAYS)?;
        let is_date = |text: &str| text.parse::<Date>().is_ok_and(|date| date.to_string() == text);
        match self.holidays.iter().find(|day| !is_date(day) && !is_date(&format!("2000-{day}"))) {
            Some(day) => Err(Error::invalid("holidays", day, "is not a date like 2027-03-26, or 12-25 for every year")),
            None => Ok(()),
        }
    }

    fn is_holiday(&self, day: Date) -> bool {
        let text = day.to_string();
        self.holidays.contains(&text) || self.holidays.contains(&text[5..])
    }

    /// Whether the schedule may fire on `day`.
    pub(super) fn allows(&self, day: Date, is_working_day: impl Fn(Date) -> bool) -> bool {
        let Some(which) = self.business_day else { return !self.is_holiday(day) };
        let month = (1..=day.days_in_month()).filter_map(|nth| Date::new(day.year(), day.month(), nth).ok());
        let mut days = month.filter(|day| !self.is_holiday(*day) && is_working_day(*day));
        Some(day) == if which == BusinessDay::First { days.next() } else { days.next_back() }
    }

    /// The end of a schedule's description.
    pub(super) fn describe(&self) -> String {
        let day = match self.business_day {
            Some(BusinessDay::First) => ", on the first business day of the month",
            Some(BusinessDay::Last) => ", on the last business day of the month",
            None => "",
        };
        match self.holidays.len() as u64 {
            0 => day.into(),
            count => format!("{day}, skipping {}", count.of("holiday")),
        }
    }
}
