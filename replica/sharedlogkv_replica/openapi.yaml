openapi: 3.1.0
info:
  title: SharedLogKV
  version: 0.5.0
  summary: A key-value store on a shared log, served by any replica.
  description: |
    Keys and values are bytes. Every replica answers every request. The shared log orders all writes, and each write has a
    number, its revision. The version of a key is the revision of the write that last changed it. Every answer carries a
    token, and a read that is given a token answers only from a state that includes it: with the token of a write it reads
    its own write, at any replica. No answer's token stands for less than that of its request, so send yours with every
    request and go on with that of the last answer, whatever its status. Every answer also says how far the replica is
    behind the log, in milliseconds. A refusal by access control has neither token nor lag.

    Conditional writes, idempotency keys, transactions and leases need `writeMode: Leader`. Other stores refuse them
    with 501.

    Every error is a problem document (RFC 9457) whose `type` tells machines what happened. Beside the answers listed
    with each operation, a request with another method gets 405 with `Allow`, and another path 404. Unknown and repeated
    parameters are refused. In a query, `+` stands for a space, and `%2B` for a plus.

    ## Connections

    A replica speaks HTTP/1.1 with persistent connections and pipelining, and also HTTP/1.0. It answers in the order of
    the requests. It carries out pipelined plain PUTs to different keys together. So one of them can fail and the next
    one succeed, and a failover can change their order in the log.

    A watch or a long poll occupies its connection, and ends when the client closes its sending side. A Kubernetes
    Service distributes connections, not requests. So new replicas get requests only when clients open new connections.

    A replica that stops answers all requests that it has received, with `Connection: close`. It ends its watches, and
    answers its long polls with 304. Clients move to another replica without an error if they retry idempotent requests
    on a closed connection.

    ## Limits of connections and queues

    | What | Limit | Beyond it |
    |---|---|---|
    | request target | 32 KiB | `uri-too-long` |
    | header fields | 16 KiB | `headers-too-large` |
    | time for the header | 10 s | `request-timeout` |
    | time for the body | 30 s | `request-timeout` |
    | time until the first valid credentials | 10 s | the connection is closed, unless the store is open |
    | time between two requests | 120 s | the connection is closed |
    | time in which the client reads nothing of an answer | 20 s | the connection is reset |
    | incomplete requests and unread answers | a quarter of `maxBytes`, from 32 to 256 MiB | `overloaded`, or a wait |
    | time for a slow request or answer while that memory is used up | 1 s | `overloaded`, or a reset |
    | time that a list, a past read or a large value waits for its turn | 10 s | `overloaded` |
    | writes that wait for the log | 20,000, and 1/32 of the memory, from 4 to 64 MiB | `log-unavailable` |
    | ranges of watches that the access rules divide | 200 for each MiB of memory, at most 50,000 | `overloaded` |
    | calls of `/v1/changes` and `/v1/past` at a time | 2 for a user, 4 in all | `too-many-requests`, `overloaded` |
    | connections of a user at the admin port | 32 | `too-many-requests` |
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: /
security:
  - bearer: []
  - basic: []
  - certificate: []
  - {}  # an open store
tags:
  - name: keys
    description: One key at a time.
  - name: listing
    description: Ranges of keys.
  - name: transactions
    description: Several keys in one step.
  - name: watches
    description: Streams of changes.
  - name: leases
    description: Keys that expire.
  - name: backup
    description: Past states, backups and restores.
  - name: description
    description: The interface itself.

paths:
  /v1/kv/{key}:
    parameters:
      - $ref: "#/components/parameters/key"
    get:
      operationId: getValue
      tags: [keys]
      summary: Read a value.
      parameters:
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
        - $ref: "#/components/parameters/ifNoneMatch"
        - $ref: "#/components/parameters/wait"
        - $ref: "#/components/parameters/revision"
        - $ref: "#/components/parameters/acceptDoubt"
        - $ref: "#/components/parameters/format"
        - $ref: "#/components/parameters/metadata"
      responses:
        "200":
          description: The value.
          headers: &value-headers
            SLKV-Time: {$ref: "#/components/headers/Time"}
            SLKV-User: {$ref: "#/components/headers/User"}
            SLKV-Lease: {$ref: "#/components/headers/Lease"}
            Date: {$ref: "#/components/headers/Date"}
            ETag: {$ref: "#/components/headers/ETag"}
            SLKV-Token: {$ref: "#/components/headers/ReadToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/Lag"}
            Cache-Control: {$ref: "#/components/headers/Revalidate"}
          content:
            application/octet-stream:
              schema:
                description: The bytes that were written.
            application/json:
              schema:
                description: The same bytes, if the request asks for JSON.
        "304":
          description: The client has this version already, also after `wait`.
          headers: *value-headers
        "400": {$ref: "#/components/responses/BadRead"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/KeyNotFound"}
        "406": {$ref: "#/components/responses/NotJson"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "410": {$ref: "#/components/responses/Gone"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/ReadUnavailable"}
        "504": {$ref: "#/components/responses/ReadTimeout"}
    head:
      operationId: headValue
      tags: [keys]
      summary: Learn version, size and existence of a value.
      description: Answers as GET does, without content; so a problem is told by its status alone.
      parameters:
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
        - $ref: "#/components/parameters/ifNoneMatch"
        - $ref: "#/components/parameters/wait"
        - $ref: "#/components/parameters/revision"
        - $ref: "#/components/parameters/acceptDoubt"
        - $ref: "#/components/parameters/format"
        - $ref: "#/components/parameters/metadata"
      responses:
        "200":
          description: The value exists.
          headers: *value-headers
        "304":
          description: The client has this version already.
          headers: *value-headers
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "404": {$ref: "#/components/responses/HeadProblem"}
        "406": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "410": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "501": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}
        "504": {$ref: "#/components/responses/HeadProblem"}
    put:
      operationId: putValue
      tags: [keys]
      summary: Write a value.
      description: |
        Answered once the log has acknowledged the record. The content's type and encoding are not kept. A condition
        that the store does not know (`If-Unmodified-Since`; without a leader any) is refused, never passed over.
      parameters:
        - $ref: "#/components/parameters/ttl"
        - $ref: "#/components/parameters/lease"
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatchOfWrite"
        - $ref: "#/components/parameters/idempotencyKey"
        - $ref: "#/components/parameters/planLock"
        - name: SLKV-Value-Limit
          in: header
          description: Applies the higher size limit of etcd's API, so that any stored value can be written again.
          schema: {const: etcd}
      requestBody:
        required: false
        description: The value; none is an empty one. Its size is limited by the replica's configuration and by the log.
        content:
          application/octet-stream:
            schema:
              description: Any bytes.
      responses: &write-responses
        "204":
          description: The record is in the log.
          headers:
            Date: {$ref: "#/components/headers/Date"}
            ETag: {$ref: "#/components/headers/ETag"}
            SLKV-Token: {$ref: "#/components/headers/WriteToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
            Idempotency-Replayed: {$ref: "#/components/headers/Idempotency-Replayed"}
            SLKV-Lease: {$ref: "#/components/headers/Lease"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}
        "507": {$ref: "#/components/responses/StoreFull"}
    delete:
      operationId: deleteKey
      tags: [keys]
      summary: Delete a key.
      description: |
        Without a condition it succeeds also if there is no such key. With a leader, this takes no revision, and `ETag`
        names the current one.
      parameters:
        - $ref: "#/components/parameters/ifMatch"
        - $ref: "#/components/parameters/ifNoneMatchOfWrite"
        - $ref: "#/components/parameters/idempotencyKey"
      responses: *write-responses

  /v1/kv:
    get:
      operationId: listKeys
      tags: [listing]
      summary: List keys and values in the byte order of the keys.
      description: |
        One page; the next one is asked for with `cursor` and otherwise the same parameters. All pages show the
        revision of the first page. Every replica accepts a cursor while its history has this revision.
        A page ends at `limit` items or at about 1 MiB of keys and values, but has at least one item if there is one.
        Keys that the caller may not read are left out.

        A foreign record has no revision yet, so lists and past reads count it as part of the revision before it. A list
        has all foreign records that were there at its first page. Later pages may also show foreign records that
        arrived afterwards, before the next revision.
      parameters: &listing-parameters
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/start"
        - $ref: "#/components/parameters/end"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/cursor"
        - $ref: "#/components/parameters/revision"
        - $ref: "#/components/parameters/acceptDoubt"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One page.
          headers: &page-headers
            Date: {$ref: "#/components/headers/Date"}
            SLKV-Filter: {$ref: "#/components/headers/Filter"}
            SLKV-Doubt: {$ref: "#/components/headers/Doubt"}
            SLKV-Token: {$ref: "#/components/headers/ReadToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/Lag"}
            Cache-Control: {$ref: "#/components/headers/Revalidate"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Page"}
        "400": {$ref: "#/components/responses/BadListing"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "410": {$ref: "#/components/responses/Gone"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/ReadUnavailable"}
        "504": {$ref: "#/components/responses/ReadTimeout"}
    head:
      operationId: headListing
      tags: [listing]
      summary: The header of a page.
      parameters: *listing-parameters
      responses:
        "200":
          description: One page, without content.
          headers: *page-headers
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "410": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "501": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}
        "504": {$ref: "#/components/responses/HeadProblem"}

  /v1/txn:
    post:
      operationId: runTransaction
      tags: [transactions]
      summary: Check, read and change several keys in one step.
      description: |
        The conditions see the state before the transaction. The operations run in order, and all changes get one
        revision. One list must not write a key twice, or put a key below a prefix that it deletes. The changes must
        fit one batch of the log. All `get` operations together return at most 1,000 keys and 2 MiB. All prefixes together
        cover at most 50,000 keys; a key counts once for each prefix. Unknown members are refused, and so is a
        repeated member that would drop a condition or an operation. A refused transaction changes nothing.

        Transactions are strictly serializable, also if they only read. A transaction without `put` and `delete` ignores
        `Idempotency-Key`, and reads again.
      parameters:
        - $ref: "#/components/parameters/planLock"
        - $ref: "#/components/parameters/idempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Transaction"}
      responses:
        "200":
          description: The operations of `then` or of `else` have run.
          headers:
            Date: {$ref: "#/components/headers/Date"}
            SLKV-Token: {$ref: "#/components/headers/WriteToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
            Idempotency-Replayed: {$ref: "#/components/headers/Idempotency-Replayed"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/TransactionResult"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}
        "507": {$ref: "#/components/responses/StoreFull"}

  /v1/watch:
    get:
      operationId: watchKeys
      tags: [watches]
      summary: Follow the changes of a key or a range.
      description: |
        The answer does not end while the watch works. If it ends, resume at any replica, with the revision of the last
        complete line as `from`. The revisions of the lines never decrease. A replica that has not reached `from` yet
        accepts the watch, and sends the later events when it has them. Keys that the caller may not read are left out.
        Without `key`, `prefix`, `start` and `end`, it watches all keys.

        The watch ends without an error if the replica stops or is short of memory, or if the client stops reading.

        A new replica gets the history of a peer. After a replay, or a long outage of Kafka, the history reaches back
        for at least the topic's `min.compaction.lag.ms`, within its size limit. The status shows its beginning as
        `store.oldestRevision`. Past reads and `previous=true` may begin later.

        A watch resumes from before the history if its keys have not changed in between. If the replica can't be sure,
        it answers `history-gone`: after a restore, a take-over, a loss, a foreign record, or a stop of the store for
        half of `delete.retention.ms`. Without a leader, a new replica is sure only of single keys that exist.

        Without a leader, each record is a transaction, and revisions can have gaps. The deletion of a missing key is an
        event, too. With a leader, a foreign record causes an event only when the leader has rewritten it.
      parameters:
        - $ref: "#/components/parameters/watchedKey"
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/start"
        - $ref: "#/components/parameters/end"
        - $ref: "#/components/parameters/from"
        - $ref: "#/components/parameters/previous"
        - $ref: "#/components/parameters/progress"
        - $ref: "#/components/parameters/lastEventId"
        - name: SLKV-Resumes
          in: header
          description: The client resumes the watch when it ends. Only then may the store move it to another replica.
          schema: {type: string, enum: ["true"]}
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: A stream of lines.
          headers:
            Date: {$ref: "#/components/headers/Date"}
            SLKV-Filter: {$ref: "#/components/headers/Filter"}
            SLKV-Token: {$ref: "#/components/headers/ReadToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/Lag"}
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/WatchLine"}
            text/event-stream:
              schema:
                description: |
                  Each line is the `data` of an event, and its revision is the `id`. Transactions are plain messages.
                  The first line and progress lines have the type `progress`; the last line has the type `problem`.
                type: string
        "400": {$ref: "#/components/responses/BadRead"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "410": {$ref: "#/components/responses/Gone"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/ReadUnavailable"}
        "504": {$ref: "#/components/responses/ReadTimeout"}

  /v1/leases:
    post:
      operationId: grantLease
      tags: [leases]
      summary: Create a lease.
      description: |
        The lease can live without keys. Its keys may take 512 KiB; a key counts its length and about 110 bytes, and its
        value does not count. All keys of a lease disappear at one revision.

        A lease can end late. A new leader continues from the remaining time that its predecessor last recorded in the
        log. After a take-over, or if that record may be outdated, the lease has its full TTL again.

        If a user writes only within quotas, each lease takes 600 bytes of one of them, beyond a small reserve.
      parameters:
        - name: ttl
          in: query
          required: true
          description: The lease ends after so many seconds without a keepalive.
          schema: {$ref: "#/components/schemas/Ttl"}
        - $ref: "#/components/parameters/idempotencyKey"
      responses:
        "201":
          description: The new lease.
          headers:
            Date: {$ref: "#/components/headers/Date"}
            SLKV-Token: {$ref: "#/components/headers/WriteToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
            SLKV-Lease: {$ref: "#/components/headers/Lease"}
            Idempotency-Replayed: {$ref: "#/components/headers/Idempotency-Replayed"}
            Location:
              description: The path of the lease.
              required: true
              schema:
                type: string
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Lease"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}
        "507": {$ref: "#/components/responses/StoreFull"}
    get:
      operationId: listLeases
      tags: [leases]
      summary: List the caller's leases.
      description: |
        The default of `consistency` is `linearizable`. A user with `admin` on all keys sees all leases. A page may be
        short or empty although it has a `cursor`.
      parameters:
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/cursor"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/LeasePageQuery"}
        "400": {$ref: "#/components/responses/BadListing"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "410": {$ref: "#/components/responses/Gone"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/ReadUnavailable"}
        "504": {$ref: "#/components/responses/ReadTimeout"}

  /v1/leases/{id}:
    parameters:
      - $ref: "#/components/parameters/leaseId"
    get:
      operationId: getLease
      tags: [leases]
      summary: Read the remaining time and the keys of a lease.
      responses:
        "200":
          description: The lease, with the keys that the caller may read.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/LeaseState"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}
    delete:
      operationId: revokeLease
      tags: [leases]
      summary: End a lease, and delete its keys at one revision.
      parameters:
        - $ref: "#/components/parameters/idempotencyKey"
      responses:
        "204":
          description: The lease has ended.
          headers:
            Date: {$ref: "#/components/headers/Date"}
            SLKV-Token: {$ref: "#/components/headers/WriteToken"}
            SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
            Idempotency-Replayed: {$ref: "#/components/headers/Idempotency-Replayed"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}

  /v1/leases/{id}/keepalive:
    parameters:
      - $ref: "#/components/parameters/leaseId"
    post:
      operationId: keepLeaseAlive
      tags: [leases]
      summary: Give a lease its full time again.
      responses:
        "200":
          description: The lease lasts for at least `ttl` seconds from the moment at which this request was sent.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Lease"}
        "400": {$ref: "#/components/responses/BadWrite"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/WriteForbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "501": {$ref: "#/components/responses/ConditionsUnsupported"}
        "503": {$ref: "#/components/responses/WriteUnavailable"}
        "504": {$ref: "#/components/responses/OutcomeUnknown"}

  /v1/plan-locks/{id}:
    parameters:
      - name: id
        in: path
        required: true
        description: A random id, which the client chooses anew for each lock.
        schema: {$ref: "#/components/schemas/LeaseId"}
    put:
      operationId: takePlanLock
      tags: [transactions]
      summary: Take the lock by which `slkv import` and `slkv undo` exclude each other.
      description: |
        The lock covers the keys of the range that the caller may write, and hinders only other locks. It ends with the
        leader's term, or 10 seconds after the last request that names it. 412 means that another lock overlaps.
      parameters:
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/start"
        - $ref: "#/components/parameters/end"
      responses: &plan-lock-responses
        "200":
          description: Done. The object is empty if the leader is of an earlier release, which keeps no locks.
          content:
            application/json:
              schema:
                type: object
                properties:
                  lastPlanRevision:
                    description: After a `PUT`, no plan has written to the range after this revision.
                    type: integer
        default: {$ref: "#/components/responses/AnyProblem"}
    post:
      operationId: extendPlanLock
      tags: [transactions]
      summary: Extend a plan's lock. 412 means that it has ended.
      responses: *plan-lock-responses
    delete:
      operationId: releasePlanLock
      tags: [transactions]
      summary: Release a plan's lock, if it is held.
      responses: *plan-lock-responses

  /v1/keys:
    get:
      operationId: getKeys
      tags: [listing]
      summary: Browse, count and search keys, without their values.
      description: |
        One page in the byte order of the keys. Each page shows the present state, so the pages are no snapshot. A page
        may end early, and that of a search may be empty. Keys that the caller may not read are neither shown nor counted.
        A page has at most 100 prefixes and 256 KiB of keys. Continue until a page has no `cursor`, which never expires.
      parameters: &keys-parameters
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/delimiter"
        - $ref: "#/components/parameters/contains"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/cursor"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One page.
          headers: *page-headers
          content:
            application/json:
              schema: {$ref: "#/components/schemas/TreePage"}
        "400": {$ref: "#/components/responses/BadListing"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "410": {$ref: "#/components/responses/Gone"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "503": {$ref: "#/components/responses/ReadUnavailable"}
        "504": {$ref: "#/components/responses/ReadTimeout"}
    head:
      operationId: headKeys
      tags: [listing]
      summary: The header of this answer.
      parameters: *keys-parameters
      responses:
        "200":
          description: The answer, without content.
          headers: *page-headers
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "410": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}
        "504": {$ref: "#/components/responses/HeadProblem"}

  /v1/changes:
    get:
      operationId: getChanges
      tags: [watches]
      summary: Stream the past changes of a key or a range.
      description: |
        Unless its history in memory reaches back to `from`, the replica reads the whole log. The last change of each
        existing key is always in the log. Keys that the caller may not read are left out.
      parameters:
        - $ref: "#/components/parameters/watchedKey"
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/start"
        - $ref: "#/components/parameters/end"
        - name: from
          in: query
          description: Only the changes after this revision, or this moment with a time zone (RFC 3339).
          schema: {type: string}
        - name: to
          in: query
          description: Only the changes up to this revision or moment.
          schema: {type: string}
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One JSON object on each line.
          headers:
            SLKV-Filter: {$ref: "#/components/headers/Filter"}
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/ChangesLine"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/past:
    get:
      operationId: getPast
      tags: [backup]
      summary: Stream the changes that lead to the state at a past moment or revision.
      description: |
        The last change of each key is its state, but only if the last line has `revision`. The caller must have `read`
        on the whole range. Only a read of all keys has leases. If its history in memory lacks the point, the replica
        reads the log from a snapshot on. It reads the whole log if there is none, or if the state has leases.
      parameters:
        - name: SLKV-Omit-Leases
          in: header
          description: The caller needs neither `leases` nor `expiries`, so keys with leases cause no whole scan.
          schema: {const: "true"}
        - name: at
          in: query
          required: true
          description: A revision, or a moment with a time zone (RFC 3339).
          schema: {type: string}
        - $ref: "#/components/parameters/acceptDoubt"
        - $ref: "#/components/parameters/prefix"
        - $ref: "#/components/parameters/start"
        - $ref: "#/components/parameters/end"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One JSON object on each line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/PastLine"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/backup:
    get:
      operationId: getBackupSummary
      tags: [backup]
      summary: The store, its revision and its number of keys, with which a backup begins.
      parameters:
        - name: accounts
          in: query
          description: |
            With `all`, an admin also gets the users and roles from etcd's API; otherwise only their numbers.
            `all` also begins a backup: this replica keeps the revision for the pages of `/v1/backup/keys`, however
            much is written meanwhile. That ends with the last page, after two minutes without a page, if memory is
            short, or to make room for a fifth backup. Further pages need the history.
            Without this parameter, a store that has users or roles logs a warning that the backup lacks them.
          schema: {type: string, enum: [all, count]}
        - name: format
          in: query
          description: |
            The newest format of backups that the client knows. An encrypted store needs at least 3, because earlier
            clients would save it as plain data.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1}
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: The summary.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BackupSummary"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/backup/keys:
    get:
      operationId: getBackupKeys
      tags: [backup]
      summary: List all keys at one revision, with all that a restore needs.
      parameters:
        - $ref: "#/components/parameters/revision"
        - $ref: "#/components/parameters/acceptDoubt"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/cursor"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BackupKeyPage"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/backup/leases:
    get:
      operationId: getBackupLeases
      tags: [backup]
      summary: List the leases of all users.
      parameters:
        - name: cursor
          in: query
          description: The `cursor` of the previous page.
          schema: {$ref: "#/components/schemas/LeaseId"}
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/maxLag"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/token"
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BackupLeasePage"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/restores/{id}/begin:
    parameters:
      - $ref: "#/components/parameters/restoreId"
    post:
      operationId: beginRestore
      tags: [backup]
      summary: Close an empty store to its clients, or replace an unfinished restore. Repeat it until `done`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [backupRevision, checksum]
              properties:
                backupRevision: {type: integer, minimum: 0, maximum: 99999999999999999}
                checksum: {description: Identifies the backup., type: string, pattern: "^[0-9a-f]{1,64}$"}
                cancel: {description: Refuse unless a restore is awaited or unfinished., type: boolean}
                backupStore: {description: The id of the backup's store., type: string, pattern: "^[0-9a-f.]{0,32}$"}
                backupId: {description: The id of the backup., type: string, pattern: "^[0-9a-f.]{0,32}$"}
                accounts:
                  description: Refuse at once if the store can't take the backup's users, or would be closed to all.
                  type: object
                  additionalProperties: false
                  required: [authEnabled, hasRoot]
                  properties:
                    authEnabled: {description: As in `finish`., type: boolean}
                    hasRoot: {description: The backup has the user `root` with the role `root`., type: boolean}
      responses:
        "200": {$ref: "#/components/responses/RestoreStep"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/restores/{id}/load:
    parameters:
      - $ref: "#/components/parameters/restoreId"
    post:
      operationId: loadRestore
      tags: [backup]
      summary: Write up to 1,000 roles, users, leases and keys of the backup, and send them in this order.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [revision]
              properties:
                revision: {description: The `revision` of the last answer to `begin`., type: integer, minimum: 0}
                roles: {type: array, items: {$ref: "#/components/schemas/BackupRole"}}
                users: {type: array, items: {$ref: "#/components/schemas/BackupUser"}}
                leases: {type: array, items: {$ref: "#/components/schemas/BackupLease"}}
                items: {type: array, items: {$ref: "#/components/schemas/BackupItem"}}
      responses:
        "200": {$ref: "#/components/responses/RestoreStep"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/restores/{id}/finish:
    parameters:
      - $ref: "#/components/parameters/restoreId"
    post:
      operationId: finishRestore
      tags: [backup]
      summary: Open the store to its clients, if it has this number of keys.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [revision, keys]
              properties:
                revision: {description: The `revision` of the last answer to `begin`., type: integer, minimum: 0}
                keys: {type: integer, minimum: 0}
                authEnabled: {description: "Require a login from now on, as after `AuthEnable`.", type: boolean}
                decrypted: {description: Record that encrypted data has gone into a plain topic., type: boolean}
      responses:
        "200": {$ref: "#/components/responses/RestoreStep"}
        default: {$ref: "#/components/responses/AnyProblem"}

  /v1/whoami:
    get:
      operationId: getWhoami
      tags: [description]
      summary: The caller, its rights, and the store's write mode and limit of values.
      description: |
        It needs `read` or `monitor` on any prefix. A replica that is not ready answers too.
      responses:
        "200":
          description: The document.
          headers:
            Date: {$ref: "#/components/headers/Date"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Whoami"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "503": {$ref: "#/components/responses/Overloaded"}
    head:
      operationId: headWhoami
      tags: [description]
      summary: The header of this answer.
      responses:
        "200":
          description: The answer, without content.
          headers:
            Date: {$ref: "#/components/headers/Date"}
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}

  /v1/status:
    get:
      operationId: getStatus
      tags: [description]
      summary: The status of the replica that answers.
      description: |
        The same document as `/status` of the admin port. It needs `monitor` on the empty prefix. A replica that is not
        ready answers too.
      responses:
        "200":
          description: The document.
          headers:
            Date: {$ref: "#/components/headers/Date"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Status"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "503": {$ref: "#/components/responses/Overloaded"}
    head:
      operationId: headStatus
      tags: [description]
      summary: The header of this answer.
      responses:
        "200":
          description: The answer, without content.
          headers:
            Date: {$ref: "#/components/headers/Date"}
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}

  /v1/openapi.yaml:
    get:
      operationId: getOpenapi
      tags: [description]
      summary: This document.
      responses:
        "200":
          description: This document.
          headers: &openapi-headers
            Date: {$ref: "#/components/headers/Date"}
            Cache-Control: {$ref: "#/components/headers/Revalidate"}
          content:
            application/yaml:
              schema:
                description: An OpenAPI document of version 3.1.
                type: object
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/RequestTimeout"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "414": {$ref: "#/components/responses/UriTooLong"}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "431": {$ref: "#/components/responses/HeadersTooLarge"}
        "500": {$ref: "#/components/responses/InternalError"}
        "503": {$ref: "#/components/responses/Overloaded"}
    head:
      operationId: headOpenapi
      tags: [description]
      summary: The header of this document.
      responses:
        "200":
          description: This document, without content.
          headers: *openapi-headers
        "400": {$ref: "#/components/responses/HeadProblem"}
        "401": {$ref: "#/components/responses/HeadProblem"}
        "403": {$ref: "#/components/responses/HeadProblem"}
        "408": {$ref: "#/components/responses/HeadProblem"}
        "413": {$ref: "#/components/responses/HeadProblem"}
        "414": {$ref: "#/components/responses/HeadProblem"}
        "429": {$ref: "#/components/responses/HeadProblem"}
        "431": {$ref: "#/components/responses/HeadProblem"}
        "500": {$ref: "#/components/responses/HeadProblem"}
        "503": {$ref: "#/components/responses/HeadProblem"}

components:
  securitySchemes:
    bearer:
      type: http
      scheme: bearer
      description: A user's token, or a service-account token with the audience `sharedlogkv`.
    basic:
      type: http
      scheme: basic
      description: A token as the password, with any user name; or the name and the password of a user from etcd's API.
    certificate:
      type: mutualTLS
      description: The common name identifies the user, if the request has no `Authorization`.

  parameters:
    key:
      name: key
      in: path
      required: true
      description: |
        The key: 1 to 4096 bytes, percent-encoded, decoded once. Everything behind `/v1/kv/` is the key: a slash may be
        sent as it is or as `%2F`, and is the same key. Nothing is normalised. A zero byte, a capital letter and text
        make a reserved key.
      schema:
        type: string
        minLength: 1
        maxLength: 4096
    consistency:
      name: consistency
      in: query
      description: |
        The writes that the answer must include. `eventual`: those that this replica has read from the log. `bounded`:
        also every write acknowledged `max_lag_ms` before the read began. `linearizable`: also every write acknowledged
        before the read began. At each level, the answer also includes the state that `SLKV-Token` names. The default is
        the store's, which is `eventual` unless it was changed. `session` is a deprecated name of `eventual`.
      schema:
        type: string
        enum: [eventual, bounded, linearizable, session]
    maxLag:
      name: max_lag_ms
      in: query
      description: |
        The bound of `consistency=bounded`, in milliseconds; refused with any other level. The default is the store's.
      schema:
        type: number
        minimum: 0
        maximum: 3600000
    timeout:
      name: timeout_ms
      in: query
      description: The longest wait of this read in milliseconds. Can only shorten the replica's own limit.
      schema:
        type: number
        minimum: 0
        maximum: 3600000
    token:
      name: SLKV-Token
      in: header
      description: A token of an earlier answer; this read answers only from a state that includes it.
      schema: {$ref: "#/components/schemas/Token"}
    ifNoneMatch:
      name: If-None-Match
      in: header
      description: Versions that the client has, as `ETag` gave them; answered 304 if one of them is current.
      schema:
        type: string
        examples: ['"12"', "*"]
    ifMatch:
      name: If-Match
      in: header
      description: |
        Write only if the key has one of these versions; `*`, if it exists. `"0"` never matches. Neither does the weak
        tag of a foreign record, with or without `W/`. If `If-None-Match` is sent too, both must hold.
      schema:
        type: string
        pattern: '^(\*|(W/)?"(0|[1-9][0-9]{0,17})"(, *(W/)?"(0|[1-9][0-9]{0,17})")*)$'
        examples: ['"12"', "*"]
    ifNoneMatchOfWrite:
      name: If-None-Match
      in: header
      description: Write only if the key has none of these versions; `*`, if it does not exist.
      schema:
        type: string
        pattern: '^(\*|(W/)?"(0|[1-9][0-9]{0,17})"(, *(W/)?"(0|[1-9][0-9]{0,17})")*)$'
        examples: ["*", '"12"']
    idempotencyKey:
      name: Idempotency-Key
      in: header
      description: |
        Names this write, so that it is carried out once however often it is sent: 1 to 128 characters of visible ASCII,
        another name for every write. A repetition gets the status of the first attempt if that was a success or 412,
        and names the same lease. Other errors are not remembered.
      schema:
        type: string
        minLength: 1
        maxLength: 128
        pattern: "^[!-~]+$"
        examples: [8e03978e-40d5-43dd-bc93-6894a57f9324]
    prefix:
      name: prefix
      in: query
      description: Only keys that begin with these bytes.
      schema:
        type: string
    delimiter:
      name: delimiter
      in: query
      description: Keys with these bytes after `prefix` are grouped into one item. It can't be combined with `contains`.
      schema:
        type: string
        minLength: 1
    contains:
      name: contains
      in: query
      description: Only keys that contain these bytes. ASCII letters match in either case.
      schema:
        type: string
        minLength: 1
    start:
      name: start
      in: query
      description: Only this key and those above it.
      schema:
        type: string
    end:
      name: end
      in: query
      description: Only keys below this one.
      schema:
        type: string
    limit:
      name: limit
      in: query
      description: The most items of a page.
      schema:
        type: integer
        minimum: 1
        maximum: 1000
        default: 100
    cursor:
      name: cursor
      in: query
      description: Where to go on, from the page before; opaque.
      schema:
        type: string
        minLength: 1
        pattern: "^[A-Za-z0-9._-]+$"
    revision:
      name: revision
      in: query
      description: Read the state at this revision. The replica waits for a revision that it has not reached.
      schema: {$ref: "#/components/schemas/Revision"}
    planLock:
      name: SLKV-Plan-Lock
      in: header
      description: The write gets 412 unless this lock of `/v1/plan-locks` is still held. It also extends the lock.
      schema: {$ref: "#/components/schemas/LeaseId"}
    acceptDoubt:
      name: SLKV-Accept-Doubt
      in: header
      description: Serve a past state even if a known loss of records may falsify it. Otherwise it is `history-gone`.
      schema: {const: "true"}
    wait:
      name: wait
      in: query
      description: |
        Wait at most this long, up to `5m`, until the key differs from `If-None-Match`. Needs that header, in which
        `"0"` stands for a missing key. Not together with `revision`. A change of the access rules ends the wait early.
        The answer is 200 with a new value, 404 after a deletion, and otherwise 304. A replica that lags first waits for
        the revisions in `If-None-Match` and `SLKV-Token`, and answers 504 if this takes too long. The token matters
        after a 404, because `"0"` names no revision.
      schema: {$ref: "#/components/schemas/Duration"}
    format:
      name: format
      in: query
      description: |
        Send the value as `application/json`, as `Accept: application/json` does. A byte order mark is left out. A value
        that is not JSON, or has more than 1,024 levels, gets 406. But if only `Accept` asks for JSON, and also has
        `*/*`, such a value is sent as `application/octet-stream`.
      schema:
        type: string
        enum: [json]
    metadata:
      name: metadata
      in: query
      description: Add the headers `SLKV-Time` and `SLKV-User`.
      schema:
        type: boolean
        default: false
    ttl:
      name: ttl
      in: query
      description: Attach the key to a new lease of so many seconds, which ends with its last key. Not with `lease`.
      schema: {$ref: "#/components/schemas/Ttl"}
    lease:
      name: lease
      in: query
      description: Attach the key to this lease. Without `lease` and `ttl`, the key becomes permanent.
      schema: {$ref: "#/components/schemas/LeaseId"}
    leaseId:
      name: id
      in: path
      required: true
      schema: {$ref: "#/components/schemas/LeaseId"}
    restoreId:
      name: id
      in: path
      required: true
      description: A random id that all steps of one restore share. Each step may be repeated.
      schema: {type: string, pattern: "^[0-9a-f]{16}$"}
    watchedKey:
      name: key
      in: query
      description: Only this key. Not together with `prefix`, `start` or `end`.
      schema:
        type: string
        minLength: 1
    from:
      name: from
      in: query
      description: |
        Send the changes after this revision, token or moment. `oldest` is the beginning of the history. The default is
        the replica's current revision.
      schema:
        anyOf:
          - $ref: "#/components/schemas/Revision"
          - $ref: "#/components/schemas/Token"
          - {type: string, format: date-time}
          - const: oldest
    lastEventId:
      name: Last-Event-ID
      in: header
      description: Overrides `from`. Browsers send it when they resume.
      schema: {$ref: "#/components/schemas/Revision"}
    previous:
      name: previous
      in: query
      description: Add to each event the value that it replaced, with its version, time and user.
      schema:
        type: boolean
        default: false
    progress:
      name: progress
      in: query
      description: Time between two progress lines, from `1s` to `60s`. The default is `5s`.
      schema: {$ref: "#/components/schemas/Duration"}

  headers:
    Doubt:
      description: |
        Why the state at a past `revision` may lack keys. Absent unless the log's beginning was given up, and the request
        has `SLKV-Accept-Doubt`. The status 404 for one key can have it too.
      schema: {type: string}
    Filter:
      description: |
        A hash of the parts of the range that the caller may read. Absent if the caller may read the whole range. If it
        differs between two pages, or between a list and its watch, the access rules have changed: list again.
      schema:
        type: string
    Lease:
      description: The id of the lease. Absent if the key has none.
      schema: {$ref: "#/components/schemas/LeaseId"}
    Time:
      description: With `metadata=true`, the time of the key's last change, if it is known.
      schema: {$ref: "#/components/schemas/ChangeTime"}
    User:
      description: With `metadata=true`, the user of the key's last change, percent-encoded, if there is one.
      schema:
        type: string
    Date:
      description: When the answer was made (RFC 9110).
      required: true
      schema:
        type: string
    ETag:
      description: The key's version (the revision of the write that last changed it), in quotes.
      required: true
      schema: {$ref: "#/components/schemas/EntityTag"}
    WriteToken:
      description: Stands for this write, or for the state that it was refused on; for no less than the request's token.
      required: true
      schema: {$ref: "#/components/schemas/Token"}
    ProblemToken:
      description: |
        Stands for everything that this replica had applied, or for the request's token if that is further; never for a
        write that has failed or is in doubt. Absent while the replica has no map, and where the problem was found
        before the request's header was read to its end. If the request had no token, this one may be older than the
        client's previous token.
      schema: {$ref: "#/components/schemas/Token"}
    ReadToken:
      description: Stands for everything that this replica had applied when it answered.
      required: true
      schema: {$ref: "#/components/schemas/Token"}
    Lag:
      description: |
        How far this replica is behind the log, in milliseconds: an upper bound of the age of the oldest record that it
        has not applied, as of at most a second ago; 0 if none is known. It compares the broker's clock with the
        replica's, so use it for graphs. A program that relies on a bound reads with `consistency=bounded`.
      required: true
      schema: &milliseconds
        type: integer
        minimum: 0
    LagIfKnown:
      description: As with a value. Absent while the replica has no map.
      schema: *milliseconds
    CurrentETag:
      description: The key's version, in quotes. Absent if there is no such key, for a transaction, and in a repetition.
      schema: {$ref: "#/components/schemas/EntityTag"}
    Idempotency-Replayed:
      description: Given if this answer repeats the outcome of an earlier request with the same `Idempotency-Key`.
      schema:
        const: "true"
    Revalidate:
      description: The answer may be kept, but must not be used again without asking.
      required: true
      schema:
        const: private, no-cache
    NoStore:
      description: A problem is never kept.
      required: true
      schema:
        const: no-store
    Retry-After:
      description: When to try again, in seconds.
      required: true
      schema:
        type: integer
        minimum: 1

  schemas:
    Token:
      description: A revision of the store in one log, `<log id>:<revision>`; opaque to clients. Any process may use it.
      type: string
      pattern: "^[A-Za-z0-9_-]{1,64}:[0-9]{1,19}$"
    EntityTag:
      type: string
      pattern: '^(W/)?"[0-9]+"$'
    Page:
      type: object
      required: [revision, items]
      additionalProperties: false
      properties:
        revision: {$ref: "#/components/schemas/Revision"}
        items:
          type: array
          maxItems: 1000
          items: {$ref: "#/components/schemas/Item"}
        cursor:
          description: Given if there may be more.
          type: string
          pattern: "^[A-Za-z0-9._-]+$"
    Item:
      description: |
        One key; `keyBase64` and `valueBase64` (RFC 4648 section 4) where the bytes are not UTF-8. In the result of a
        transaction, it has no `time` and no `user`.
      type: object
      required: [version]
      additionalProperties: false
      properties:
        key:
          type: string
        keyBase64:
          type: string
          contentEncoding: base64
        value:
          type: string
        valueBase64:
          type: string
          contentEncoding: base64
        version:
          description: The revision of the write that last changed the key; 0 while a foreign record waits for its revision.
          type: integer
          minimum: 0
        lease: {$ref: "#/components/schemas/LeaseId"}
        time: {$ref: "#/components/schemas/ChangeTime"}
        user: {$ref: "#/components/schemas/ChangeUser"}
      allOf:
        - oneOf:
            - required: [key]
            - required: [keyBase64]
        - oneOf:
            - required: [value]
            - required: [valueBase64]
    BackupSummary:
      type: object
      required: [revision, keys, time, problem, store]
      properties:
        revision: {$ref: "#/components/schemas/Revision"}
        keys: {type: integer, minimum: 0}
        time: {description: By the replica's clock., type: string, format: date-time}
        problem: {description: "The reason of a warning that the store may lack keys, or empty.", type: string}
        position: {description: The next offset that the replica applies., type: integer}
        encrypted: {description: "True for an encrypted topic, and otherwise absent.", type: boolean}
        replica: {description: "The replica that has answered. The pages name it too.", type: string}
        map:
          type: object
          properties:
            lastCopy: {description: The replica may have data that the log has lost., type: boolean}
            complete: {description: "False if it lacks data, or its data is wrong.", type: boolean}
            detached: {description: It no longer follows the log., type: boolean}
        store:
          type: object
          required: [id, name]
          properties:
            id: {description: "A new topic, a copy and a take-over each have another id.", type: string}
            name: {description: The owner of the log; empty if it has none., type: string}
            takenOverFrom: {description: The id before the last take-over., type: string}
            restoredFrom:
              description: The restored backup. `store` and `id` are empty if it names none.
              type: object
              properties: {store: {type: string}, id: {type: string}, revision: {type: integer}}
        accounts:
          description: The users and roles from etcd's API. Absent if there are none, and `AuthEnable` is not in force.
          type: object
          required: [userCount, roleCount, authEnabled]
          properties:
            userCount: {type: integer, minimum: 0}
            roleCount: {type: integer, minimum: 0}
            authEnabled: {description: Whether `AuthEnable` has closed the store., type: boolean}
            roles: {type: array, items: {$ref: "#/components/schemas/BackupRole"}}
            users: {type: array, items: {$ref: "#/components/schemas/BackupUser"}}
    BackupRole:
      type: object
      required: [name, permissions]
      additionalProperties: false
      properties:
        name: {type: string}
        permissions:
          type: array
          items:
            type: object
            required: [key, rangeEnd, type]
            properties:
              key: {type: string, contentEncoding: base64}
              rangeEnd: {description: As in etcd's API., type: string, contentEncoding: base64}
              type: {description: "0 is read, 1 write, and 2 both.", type: integer, enum: [0, 1, 2]}
    BackupUser:
      type: object
      required: [name, roles]
      additionalProperties: false
      properties:
        name: {type: string}
        roles: {type: array, items: {type: string}}
        noPassword: {description: The user never gets a password., type: boolean}
        password:
          description: The SHA-256 digest of the key that scrypt (N 8192, r 8, p `iterations`) derives from the password.
          anyOf:
            - type: "null"
            - type: object
              required: [iterations, salt, storedKey]
              properties:
                iterations: {type: integer, minimum: 1, maximum: 100}
                salt: {type: string, contentEncoding: base64}
                storedKey: {type: string, contentEncoding: base64}
    BackupItem:
      description: An `Item`. If the key was written more than once, it also has `created` and `writes`.
        Only a restore has `time` and `user` here.
      type: object
      required: [version]
      additionalProperties: false
      properties:
        key: {type: string}
        keyBase64: {type: string, contentEncoding: base64}
        value: {type: string}
        valueBase64: {type: string, contentEncoding: base64}
        version: {type: integer, minimum: 0}
        lease: {$ref: "#/components/schemas/LeaseId"}
        created: {description: The revision that created the key., type: integer, minimum: 1}
        writes: {description: The number of writes from its creation on., type: integer, minimum: 1}
        time: {$ref: "#/components/schemas/ChangeTime"}
        user: {$ref: "#/components/schemas/ChangeUser"}
    BackupLease:
      type: object
      required: [id, ttl, user, endsWhenEmpty]
      additionalProperties: false
      properties:
        id: {$ref: "#/components/schemas/LeaseId"}
        ttl: {type: integer, minimum: 1}
        user: {type: string}
        endsWhenEmpty: {description: Whether the lease ends with its last key., type: boolean}
    BackupKeyPage:
      type: object
      required: [revision, items]
      properties:
        revision: {$ref: "#/components/schemas/Revision"}
        items: {type: array, items: {$ref: "#/components/schemas/BackupItem"}}
        origins: {description: "For each item, an object with its `time` and `user`.", type: array}
        cursor: {type: string}
    BackupLeasePage:
      type: object
      required: [leases]
      properties:
        leases: {type: array, items: {$ref: "#/components/schemas/BackupLease"}}
        cursor: {$ref: "#/components/schemas/LeaseId"}
    ChangesLine:
      description: |
        The first line has `end`, and the last one `complete` or `error`. A change has `events`; a large transaction
        takes several lines. Changes are in log order, in which restored keys keep their old revisions.
      type: object
      additionalProperties: false
      properties:
        end: {description: The position in the log at which the read ends., type: integer}
        position: {description: The position that the read has reached., type: integer}
        revision:
          description: The revision of a change. In the last line, the revision at `to`, or the present one.
          $ref: "#/components/schemas/Revision"
        time: {$ref: "#/components/schemas/ChangeTime"}
        user: {$ref: "#/components/schemas/ChangeUser"}
        events:
          type: array
          minItems: 1
          items: {$ref: "#/components/schemas/Event"}
        complete: {description: False if changes between `from` and `to` may be missing., type: boolean}
        completeAfter:
          description: Given if `complete` is false. No change after this revision, or after this time, is missing.
          type: object
          required: [revision, cause]
          additionalProperties: false
          properties:
            revision: {$ref: "#/components/schemas/Revision"}
            time: {type: string, format: date-time}
            cause: {enum: [compaction, restore, take-over, lost-records, hidden]}
        error: {$ref: "#/components/schemas/Problem"}
    PastLine:
      description: The first line has `end`, and the last one `revision` or `error`. The others have changes.
      type: object
      additionalProperties: false
      properties:
        end: {description: The position in the log at which the read ends., type: integer}
        position: {description: The position in the log after these changes., type: integer}
        items: {description: "In log order: a `BackupItem`, or only the key of a deletion.", type: array}
        origins: {description: "For each item, an object with its `time` and `user`.", type: array}
        leases: {description: "In log order: a `BackupLease`, or only the id of an ended one.", type: array}
        expiries:
          description: For keys with a time to live of their own, the `id` of the lease and the `time` of its expiry.
          type: array
        doubt: {description: "Why the state may lack keys or be of another moment; absent if it is proven.", type: string}
        oldestTime: {description: "With `doubt`, the oldest moment without one.", type: string, format: date-time}
        omitsLeases: {description: "`leases` and `expiries` were left out, as the caller has allowed.", const: true}
        newestTime: {description: The time of the log's last record., type: string, format: date-time}
        revision: {$ref: "#/components/schemas/Revision"}
        error: {$ref: "#/components/schemas/Problem"}
    TreePage:
      type: object
      required: [revision, count, items]
      additionalProperties: false
      properties:
        revision: {$ref: "#/components/schemas/Revision"}
        count:
          description: The number of readable keys that begin with `prefix`, whatever `contains` and `cursor` are.
          type: integer
          minimum: 0
        items:
          type: array
          maxItems: 1000
          items:
            oneOf:
              - description: A key, with the size of its value.
                type: object
                required: [version, sizeBytes]
                additionalProperties: false
                properties:
                  key: {type: string}
                  keyBase64: {$ref: "#/components/schemas/Base64"}
                  version: {$ref: "#/components/schemas/Revision"}
                  sizeBytes: {type: integer, minimum: 0}
                  lease: {$ref: "#/components/schemas/LeaseId"}
              - description: A prefix that ends with the delimiter, and the number of its readable keys.
                type: object
                required: [count]
                additionalProperties: false
                properties:
                  prefix: {type: string}
                  prefixBase64: {$ref: "#/components/schemas/Base64"}
                  count: {type: integer, minimum: 1}
        cursor:
          description: Given if there may be more.
          type: string
          pattern: "^[A-Za-z0-9._-]+$"
    Whoami:
      type: object
      required: [user, read, write, monitor, writeMode]
      additionalProperties: false
      properties:
        user:
          description: The user's name; empty in an open store.
          type: string
        read: {$ref: "#/components/schemas/KeyRanges"}
        write: {$ref: "#/components/schemas/KeyRanges"}
        monitor:
          description: Whether the caller may read `/v1/status`.
          type: boolean
        writeMode:
          type: string
          enum: [Leader, Leaderless, ReadOnly]
        store:
          description: The store's name. In a cluster it is `<cluster>/<namespace>/<name>`, and elsewhere that of the topic or file.
          type: string
        valueLimitBytes:
          description: The size of the largest value, and of the largest body of a transaction.
          type: integer
        encrypted: {description: "True for an encrypted topic, and otherwise absent.", type: boolean}
    KeyRanges:
      description: Ascending ranges from `start` (inclusive) to `end` (exclusive). Without an end, there is no upper bound.
      type: array
      items:
        type: object
        additionalProperties: false
        properties:
          start: {type: string}
          startBase64: {$ref: "#/components/schemas/Base64"}
          end: {type: string}
          endBase64: {$ref: "#/components/schemas/Base64"}
    Status:
      description: The state of one replica. Later releases may add members.
      type: object
      required: [name, version, writeMode, ready, reason, message, log, leader, load, store]
      properties:
        quotas:
          description: The fullest quotas of bytes, at most 100. It is missing if the store has none.
          type: array
          items:
            type: object
            required: [prefix, usedBytes, maxBytes]
            properties:
              prefix: {description: "The prefix, or the first key of a range.", type: string}
              rangeEnd: {description: The end of a range that is no prefix; empty if it has no end., type: string}
              usedBytes: {description: "The size of the keys and values, and 300 bytes for each key.", type: integer}
              maxBytes: {type: integer}
              counting: {description: Present while a new quota is counted. `usedBytes` is too low then., const: true}
        quotaCount: {description: The number of all quotas., type: integer}
    Revision:
      type: integer
      minimum: 0
    ChangeTime:
      description: When the change was made, by the log's clock, in UTC. Absent if it is unknown.
      type: string
      format: date-time
      pattern: '^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$'
    ChangeUser:
      description: The user who made the change. Absent if its record names none. Lists show at most 65,535 different users.
      type: string
      minLength: 1
    Duration:
      description: Seconds, or a time with units, such as `500ms` or `1m30s`.
      type: string
      pattern: "^([0-9]+([.][0-9]+)?|([0-9]+([.][0-9]+)?(ms|s|m|h|d))+)$"
    Base64:
      description: Bytes that are not UTF-8 (RFC 4648 section 4).
      type: string
      contentEncoding: base64
    Ttl:
      description: Time to live in seconds. In a query, it may also have units, as in `1h30m`.
      type: integer
      minimum: 2
      maximum: 31536000
    LeaseId:
      type: string
      pattern: "^[0-9a-f]{16}$"
    Lease:
      type: object
      required: [id, ttl]
      additionalProperties: false
      properties:
        id: {$ref: "#/components/schemas/LeaseId"}
        ttl: {$ref: "#/components/schemas/Ttl"}
    LeaseState:
      type: object
      required: [id, ttl, remainingSeconds, keys]
      additionalProperties: false
      properties:
        id: {$ref: "#/components/schemas/LeaseId"}
        ttl: {$ref: "#/components/schemas/Ttl"}
        remainingSeconds: {type: number, minimum: 0}
        endsWhenEmpty: {description: Present if a write with `ttl` has created the lease., const: true}
        keys:
          type: array
          items:
            type: object
            additionalProperties: false
            properties:
              key: {type: string}
              keyBase64: {$ref: "#/components/schemas/Base64"}
    LeasePageQuery:
      type: object
      required: [leases]
      additionalProperties: false
      properties:
        leases:
          type: array
          items: {$ref: "#/components/schemas/Lease"}
        cursor:
          description: Given if there may be more.
          type: string
    Transaction:
      type: object
      additionalProperties: false
      properties:
        if:
          type: array
          maxItems: 128
          items: {$ref: "#/components/schemas/Condition"}
        then:
          description: Runs if all conditions hold.
          type: array
          maxItems: 128
          items: {$ref: "#/components/schemas/Operation"}
        else:
          description: Runs otherwise. Without this member, a failed condition is answered with 412.
          type: array
          maxItems: 128
          items: {$ref: "#/components/schemas/Operation"}
      examples:
        - if: [{key: a, exists: false}]
          then: [{put: a, value: "1", ttl: 60}, {delete: b/, prefix: true}, {get: a}]
          else: [{get: a}]
    Condition:
      description: A key, and at least one fact about it. All facts must hold.
      type: object
      minProperties: 2
      additionalProperties: false
      properties:
        key: {type: string}
        keyBase64: {$ref: "#/components/schemas/Base64"}
        version: {type: integer, minimum: 1}
        exists: {type: boolean}
        value: {type: string}
        valueBase64: {$ref: "#/components/schemas/Base64"}
        lease: {$ref: "#/components/schemas/LeaseId"}
      oneOf:
        - required: [key]
        - required: [keyBase64]
    Operation:
      description: |
        One of `put`, `delete` and `get` names the key. `put` needs a value, and takes `lease` or `ttl`. `delete` and
        `get` take `prefix`.
      type: object
      additionalProperties: false
      properties:
        put: {type: string}
        putBase64: {$ref: "#/components/schemas/Base64"}
        delete: {type: string}
        deleteBase64: {$ref: "#/components/schemas/Base64"}
        get: {type: string}
        getBase64: {$ref: "#/components/schemas/Base64"}
        value: {type: string}
        valueBase64: {$ref: "#/components/schemas/Base64"}
        lease: {$ref: "#/components/schemas/LeaseId"}
        ttl: {$ref: "#/components/schemas/Ttl"}
        prefix: {type: boolean}
      oneOf:
        - required: [put]
        - required: [putBase64]
        - required: [delete]
        - required: [deleteBase64]
        - required: [get]
        - required: [getBase64]
    TransactionResult:
      type: object
      required: [succeeded, revision, results]
      additionalProperties: false
      properties:
        succeeded:
          description: Whether all conditions held.
          type: boolean
        revision:
          description: The revision of the transaction; the store's current revision if no key changed.
          $ref: "#/components/schemas/Revision"
        results:
          description: One result for each operation that ran. Empty in a repeated answer.
          type: array
          items:
            type: object
            additionalProperties: false
            properties:
              version: {$ref: "#/components/schemas/Revision"}
              lease: {$ref: "#/components/schemas/LeaseId"}
              deleted:
                description: The number of deleted keys. Absent if the caller may not read them.
                type: integer
                minimum: 0
              items:
                type: array
                items: {$ref: "#/components/schemas/Item"}
    WatchLine:
      description: |
        The first line has `complete`. A transaction has `events`, `time` and `user`. A progress line has
        `revision`, and also `stalenessMs` once the watch has caught up. A line with `error` is the last one.
      type: object
      additionalProperties: false
      properties:
        revision:
          description: With this line, all events up to this revision were sent.
          $ref: "#/components/schemas/Revision"
        complete:
          description: |
            False if the topic's `min.compaction.lag.ms` is below 10 s, so that Kafka can remove a record before a
            replica reads it. A line may then merge several revisions. It has the last change of each key, the latest
            `time`, and a `user` only if these changes share one. The client's copy is still correct after each line. A
            past read of a revision within such a line may get 410.
          type: boolean
        stalenessMs:
          description: The client has every write that was acknowledged more than this time ago. Null if unknown.
          type: [integer, "null"]
          minimum: 0
        time: {$ref: "#/components/schemas/ChangeTime"}
        user: {$ref: "#/components/schemas/ChangeUser"}
        events:
          type: array
          minItems: 1
          items: {$ref: "#/components/schemas/Event"}
        error: {$ref: "#/components/schemas/Problem"}
      oneOf:
        - required: [revision]
        - required: [error]
    Event:
      description: The change of one key. Only a `put` has a value, a version and a lease.
      type: object
      required: [type]
      additionalProperties: false
      properties:
        type:
          enum: [put, delete]
        key: {type: string}
        keyBase64: {$ref: "#/components/schemas/Base64"}
        value: {type: string}
        valueBase64: {$ref: "#/components/schemas/Base64"}
        version: {$ref: "#/components/schemas/Revision"}
        lease: {$ref: "#/components/schemas/LeaseId"}
        previous:
          description: Given with `previous=true`. Null if the key did not exist.
          type: [object, "null"]
          required: [version]
          additionalProperties: false
          properties:
            value: {type: string}
            valueBase64: {$ref: "#/components/schemas/Base64"}
            version: {$ref: "#/components/schemas/Revision"}
            lease: {$ref: "#/components/schemas/LeaseId"}
            time: {$ref: "#/components/schemas/ChangeTime"}
            user: {$ref: "#/components/schemas/ChangeUser"}
    Problem:
      description: A problem document (RFC 9457).
      type: object
      required: [type, title, status, detail]
      additionalProperties: false
      properties:
        type:
          description: What happened, for machines. The manual explains each type in docs/reference/errors.md.
          type: string
          enum:
            - https://sharedlog.dev/problems/bad-request
            - https://sharedlog.dev/problems/conditions-unsupported
            - https://sharedlog.dev/problems/consistency-unavailable
            - https://sharedlog.dev/problems/forbidden
            - https://sharedlog.dev/problems/headers-too-large
            - https://sharedlog.dev/problems/history-gone
            - https://sharedlog.dev/problems/idempotency-key-reused
            - https://sharedlog.dev/problems/internal-error
            - https://sharedlog.dev/problems/key-invalid
            - https://sharedlog.dev/problems/key-not-found
            - https://sharedlog.dev/problems/key-reserved
            - https://sharedlog.dev/problems/lease-not-found
            - https://sharedlog.dev/problems/log-unavailable
            - https://sharedlog.dev/problems/method-not-allowed
            - https://sharedlog.dev/problems/no-leader
            - https://sharedlog.dev/problems/no-such-path
            - https://sharedlog.dev/problems/no-such-standby
            - https://sharedlog.dev/problems/not-json
            - https://sharedlog.dev/problems/not-leading
            - https://sharedlog.dev/problems/not-ready
            - https://sharedlog.dev/problems/outcome-unknown
            - https://sharedlog.dev/problems/overloaded
            - https://sharedlog.dev/problems/precondition-failed
            - https://sharedlog.dev/problems/read-only
            - https://sharedlog.dev/problems/read-timeout
            - https://sharedlog.dev/problems/request-timeout
            - https://sharedlog.dev/problems/restore-refused
            - https://sharedlog.dev/problems/store-full
            - https://sharedlog.dev/problems/take-over-refused
            - https://sharedlog.dev/problems/token-invalid
            - https://sharedlog.dev/problems/token-of-another-log
            - https://sharedlog.dev/problems/too-many-requests
            - https://sharedlog.dev/problems/transaction-too-large
            - https://sharedlog.dev/problems/unauthenticated
            - https://sharedlog.dev/problems/uri-too-long
            - https://sharedlog.dev/problems/value-too-large
        title:
          description: Name of the problem. It is the same for every occurrence.
          type: string
        status:
          description: The status code of the response.
          type: integer
          minimum: 400
          maximum: 599
        detail:
          description: Description of this occurrence, for people.
          type: string
        wasEmpty:
          description: Only with `oldestTime`. True if the moment is known to be before the store's first record.
          type: boolean
        oldestTime:
          description: Only with `history-gone` from `/v1/past`. The oldest moment that works, if there is one.
          type: string
          format: date-time
        oldestRevision:
          description: Only with `history-gone`. The oldest revision that works at this replica.
          $ref: "#/components/schemas/Revision"

  responses:
    BadRequest:
      description: "`bad-request`: malformed, or with an unknown parameter."
      headers: &problem-headers
        Date: {$ref: "#/components/headers/Date"}
        SLKV-Token: {$ref: "#/components/headers/ProblemToken"}
        SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
        Cache-Control: {$ref: "#/components/headers/NoStore"}
      content: &problem
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    BadRead:
      description: "`bad-request`, `key-invalid`, `key-reserved`, `token-invalid` or `consistency-unavailable`."
      headers: *problem-headers
      content: *problem
    BadListing:
      description: "`bad-request`, `token-invalid` or `consistency-unavailable`."
      headers: *problem-headers
      content: *problem
    BadWrite:
      description: "`bad-request`, `key-invalid` or `key-reserved`: nothing was written."
      headers: *problem-headers
      content: *problem
    Unauthenticated:
      description: "`unauthenticated`: the credentials are missing or not valid. The connection ends."
      headers:
        WWW-Authenticate:
          description: The schemes Basic and Bearer.
          required: true
          schema:
            type: string
      content: *problem
    Forbidden:
      description: "`forbidden`: no rule allows this request, or its `Origin` is not accepted."
      content: *problem
    TooManyRequests:
      description: "`too-many-requests`: the caller exceeds its limit of requests or connections. Nothing was written."
      headers:
        Retry-After: {$ref: "#/components/headers/Retry-After"}
      content: *problem
    WriteForbidden:
      description: "`forbidden`, or `read-only`: this replica serves a log that others write. Nothing was written."
      headers: *problem-headers
      content: *problem
    KeyNotFound:
      description: "`key-not-found`: the state that the token stands for does not have the key."
      headers:
        ETag:
          description: Stands for a missing key in the `If-None-Match` of a long poll.
          schema:
            const: '"0"'
        Date: {$ref: "#/components/headers/Date"}
        Cache-Control: {$ref: "#/components/headers/NoStore"}
        SLKV-Token: {$ref: "#/components/headers/ReadToken"}
        SLKV-Lag-Ms: {$ref: "#/components/headers/Lag"}
      content: *problem
    PreconditionFailed:
      description: "`precondition-failed`: nothing was written. The answer is a read of the version, at the token."
      headers:
        Date: {$ref: "#/components/headers/Date"}
        Cache-Control: {$ref: "#/components/headers/NoStore"}
        ETag: {$ref: "#/components/headers/CurrentETag"}
        SLKV-Token: {$ref: "#/components/headers/WriteToken"}
        SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
      content: *problem
    IdempotencyKeyReused:
      description: "`idempotency-key-reused`: an earlier write with this key asked for something else. Nothing was written."
      headers: *problem-headers
      content: *problem
    RequestTimeout:
      description: "`request-timeout`: the request did not arrive in time. The connection ends."
      headers: *problem-headers
      content: *problem
    LeaseNotFound:
      description: "`lease-not-found`: the lease has ended, never existed, or this user may not use it."
      headers: *problem-headers
      content: *problem
    RestoreStep:
      description: The step was carried out. If `done` is false, it has more to do, and must be repeated.
      content:
        application/json:
          schema:
            type: object
            required: [done, revision]
            properties:
              done: {type: boolean}
              userManagement: {description: "After `begin`: whether restored users can log in.", type: boolean}
              withheld:
                description: "After `load`: by user, the roles that it did not get, because they allow more here."
                type: object
                additionalProperties: {type: array, items: {type: string}}
              kept:
                description: "After `load`: the names that the store already has with another meaning, and keeps."
                type: object
                properties:
                  roles: {type: array, items: {type: string}}
                  users: {type: array, items: {type: string}}
              revision: {$ref: "#/components/schemas/Revision"}
    AnyProblem:
      description: "A problem as for other reads and writes, or 409 `restore-refused`."
      headers: *problem-headers
      content: *problem
    NotJson:
      description: "`not-json`: the request asks for JSON, and the value is not valid JSON."
      headers: *problem-headers
      content: *problem
    Gone:
      description: "`history-gone`: the revision is older than the history. Or `token-of-another-log`."
      headers: *problem-headers
      content: *problem
    TooLarge:
      description: "`value-too-large` or `transaction-too-large`: nothing was written. The connection may end."
      headers: *problem-headers
      content: *problem
    UriTooLong:
      description: "`uri-too-long`: the target, or the key in it."
      headers: *problem-headers
      content: *problem
    HeadersTooLarge:
      description: "`headers-too-large`. The connection ends."
      headers: *problem-headers
      content: *problem
    InternalError:
      description: "`internal-error`: a bug of the replica. The connection ends."
      headers: *problem-headers
      content: *problem
    ConditionsUnsupported:
      description: "`conditions-unsupported`: nothing was done."
      headers: *problem-headers
      content: *problem
    ReadUnavailable:
      description: "`not-ready` or `overloaded`; for a bounded or linearizable read also `log-unavailable`."
      headers: &retry-headers
        Date: {$ref: "#/components/headers/Date"}
        SLKV-Token: {$ref: "#/components/headers/ProblemToken"}
        SLKV-Lag-Ms: {$ref: "#/components/headers/LagIfKnown"}
        Cache-Control: {$ref: "#/components/headers/NoStore"}
        Retry-After: {$ref: "#/components/headers/Retry-After"}
      content: *problem
    WriteUnavailable:
      description: "`log-unavailable`, `no-leader`, `not-ready` or `overloaded`: nothing was written."
      headers: *retry-headers
      content: *problem
    Overloaded:
      description: "`overloaded`."
      headers: *retry-headers
      content: *problem
    ReadTimeout:
      description: "`read-timeout`: this replica did not get far enough in time."
      headers: *retry-headers
      content: *problem
    OutcomeUnknown:
      description: "`outcome-unknown`: the record may be in the log, now or a little later, or not."
      headers: *problem-headers
      content: *problem
    StoreFull:
      description: |
        `store-full`: the write would exceed the size limit of the store, or a quota. Nothing was written. A write that
        creates neither a key nor a lease may exceed the store's limit by 10 %.
      headers: *problem-headers
      content: *problem
    HeadProblem:
      description: The problem that GET would tell, without content.
      headers: *problem-headers
