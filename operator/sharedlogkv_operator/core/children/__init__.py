"""Builds a store's Deployment and other children, and decides when they may change."""
