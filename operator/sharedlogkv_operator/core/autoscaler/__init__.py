"""Decides how many replicas a store needs. The entry point is `rules.decide`.

Every replica applies the whole log. More replicas share the reads, but not the records, and they increase the brokers'
egress. The sum of all lags even grows with each starting replica. So the autoscaler does not scale by lag alone. It
measures where each replica spends its CPU, and finds the cause of the lag. `balancer.plan` moves the clients.

| module | content |
|---|---|
| `policy` | the user's settings |
| `observation` | the replicas' counters, and the rates between samples |
| `model` | the CPU that reads need, and the room for them |
| `start_time` | the expected start of a new replica, and the longest wait for it |
| `state` | the data kept between evaluations and across restarts |
| `snapshot`, `decision` | the input and the output of a rule |
| `needs`, `catch_up` | the count that the load needs, and the stabilization windows |
| `rules` | the rules, in order |
| `diagnoses`, `stragglers` | the rules that name a problem; the replacement of a slow replica |
| `routing`, `removal` | the routing across zones; the pods that a scale-down removes |
| `balancer` | the moves of clients between replicas |
"""
