//! Tests of operators that start from SQL. They live here because `leat-pipeline` cannot depend on
//! the planner.

mod scan;
mod standby;
