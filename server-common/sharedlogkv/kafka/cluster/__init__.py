"""Connections to the brokers of a Kafka cluster. Reader, writer, operator and `check-kafka` all use them (ADR 45).

| module, from the top | task |
|---|---|
| `partition` | decides which answers and connections to believe, and knows the partition's leader |
| `brokers` | sends a request that any broker can answer; asks another broker beside a slow one |
| `confirmation` | delays the belief that something is gone |
| `link` | keeps a connection to one broker: opens it in the background, and renews its login |
| `backoff`, `retry_pause` | the pauses between attempts to connect, and between requests |
| `handshake` | opens one connection: TCP, TLS, API versions, SASL |
| `connection` | the requests, with the codecs of aiokafka, `metadata` and `produce` |
| `channel` | frames requests and answers, and closes a silent connection |

Every fault of the network or of a login is a `ConnectionError`. Callers decide on retries and deadlines. Their
deadlines never end an attempt to connect, so a slow connection is ready for the next call.

aiokafka's own client does not fit. It has one timeout for all steps, lets brokers create missing topics, and never
returns to the bootstrap addresses.
"""
