"""Tests the HTTP API against its own OpenAPI document with schemathesis."""
