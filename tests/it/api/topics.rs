//! Topics and their configuration.
