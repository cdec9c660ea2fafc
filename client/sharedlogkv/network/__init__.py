"""The policy for reaching a server outside the store: a broker, a token service, S3 (ADR 45).

A timeout measures silence, not distance.

| module | rule |
|---|---|
| `steps` | DNS, TCP, TLS and the login each have their own time. An error names the step. |
| `sockets` | All addresses of a name are tried, a quarter of a second apart. |
| `latency` | The wait for an answer follows the time that the last answers took. |
| `blocking` | Blocking code takes the same steps. A second attempt starts beside a slow one. |
| `sdk_pools`, `aws_session` | The clouds' SDKs connect through `blocking`. An upload lasts while bytes move. |
| `aws_domains` | AWS's SDK knows which host names belong to AWS. |
"""
