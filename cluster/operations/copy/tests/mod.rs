//! The tables of cases for the decisions, and downloads over a faulty link.

mod download;
mod plan;
