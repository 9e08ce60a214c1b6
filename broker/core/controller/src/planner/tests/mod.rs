//! Tests of the planner, through its public functions.

mod assignment;
mod balance;
mod fixture;
mod properties;
mod scale;
