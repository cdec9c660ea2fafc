"""Knowledge about Kafka that the operator and the replica share. The client and `slkv get` do not import it.

| modules | subject |
|---|---|
| `cluster/` | connections to brokers |
| `admin/`, `topic_creation`, `topic_settings` | queries and changes of topics |
| `login`, `properties/` | the values of a login, and their parser for `client.properties` |
| `librdkafka` | the login of librdkafka, which only changes topics |
| `trust`, `replaced_cas` | the certificates of brokers that are trusted |
| `tokens`, `access_token`, `errors` | access tokens and their renewal |
| `oauth`, `aws_iam`, `google_iam`, `ambient`, `endpoint` | requests for access tokens |
"""
