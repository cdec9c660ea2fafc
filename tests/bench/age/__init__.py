"""Old and large stores: costs must follow the size of the data, and not the number of past writes.

| module     | measures                                                                 |
|------------|--------------------------------------------------------------------------|
| `old`      | 1,000 keys after 3 million writes: cold start, undo, bytes of snapshots  |
| `expired`  | 1,000 keys after a million expired keys: cold start, bytes of snapshots  |
| `large`    | 2 GiB: backup, cold start, bytes of snapshots                            |
| `snapshot` | the delay of puts while a snapshot is written                            |
| `deletion` | the longest turn of the event loop during a large deletion               |

Each store is one replica on a topic with one copy, and has written its topic itself. etcd has one member, gets the same
writes, and never compacts. The release 0.4 has its own topics and its own `slkv`. `--baseline` adds no side.

The writes come in transactions of 100. A topic of single writes has a batch for each write, and is slower to read.
"""
