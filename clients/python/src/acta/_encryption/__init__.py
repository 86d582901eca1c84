"""Encryption of payloads, outputs, steps and signals."""
