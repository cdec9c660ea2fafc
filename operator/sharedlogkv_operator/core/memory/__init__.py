"""Memory that grows by itself. `store_memory` and `fill_rate` observe, and `growth` decides."""
