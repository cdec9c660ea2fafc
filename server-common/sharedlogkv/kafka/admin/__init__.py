"""The admin client of replica, operator and `check-kafka`. Each program translates its `errors`.

| module, from the top | task |
|---|---|
| `client` | offers the operations, and repeats a query until it has an answer |
| `progress` | limits the time of a query, without the time that a slow connection needs |
| `overview` | describes many topics at once |
| `queries` | sends DescribeConfigs and ListOffsets on a connection of `sharedlogkv.kafka.cluster` |
| `changes` | creates, alters and deletes topics with librdkafka |

Never ask librdkafka's admin client for offsets. Version 2.16 looks for the partition's leader in two threads at once,
and frees memory twice if metadata arrives at that moment.
"""
