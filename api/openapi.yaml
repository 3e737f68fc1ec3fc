openapi: 3.1.0
info:
  title: sidelock
  version: '1'
  summary: Locks, leases and leader election from a sidecar.
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    Answers are JSON, UTF-8, snake_case. Durations come in as strings (`15s`, `500ms`, `1m30s`) and go out as integer milliseconds in
    fields that end in `_ms`. Tokens and indexes are integers below 2^53.

    A parameter may stand in the query string, in a form body (`curl -d ttl=15s`; `metadata.KEY=VALUE`) or in a JSON body, on any
    method, under the same name. It may be given once: a parameter given twice, an unknown one, a wrong case, `null`, trailing data or
    invalid UTF-8 is answered 400, naming the offender. `lease` may also come as the header `Sidelock-Lease`. This description shows
    the query string for reads and the body for everything else.

    Answers grow with later releases: ignore fields and events that you do not know, and expect further values where the list is called
    `x-extensible-enum`. `GET /` lists the calls and parameters that a sidecar knows.

    Errors are problem documents (RFC 9457). `retryable` says whether the same call may succeed later. 503 means that nothing
    happened; 504 `outcome_unknown` means that it may have happened: repeat the call with the same lease. A lease is lost only on 409
    `not_holder` and 410; on any other error try again until `valid_for_ms` has run out, then stop working.

    Where a sidecar has API keys (`--api-access-file`), a call needs one, as `Authorization: Bearer KEY`. `security` lists the verbs of which
    it must have one; it must also reach the name that the call is about. Without keys nothing is needed, and what takes `admin` is to be
    had on the administrators' socket alone.

    A lock is granted when the number of holders, the new one included, is within its own limit and every holder's, and nobody is
    before it in the queue.
servers:
  - url: http://localhost:5625
paths:
  /v1/locks:
    get:
      operationId: lock_list
      summary: List locks
      description: >-
        The locks that are held or waited for, sorted by name. `next` continues: give it as `after`.
      parameters:
        - $ref: '#/components/parameters/prefix'
        - $ref: '#/components/parameters/after'
        - $ref: '#/components/parameters/all'
        - $ref: '#/components/parameters/page'
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: A page of locks.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockList'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: locks_acquire
      summary: Acquire several locks at once
      description: >-
        All or none. The locks have one lease and one token. A renewal or release with any of their names renews or releases all.
        A request that waits holds nothing, so such requests never deadlock.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/AcquireTogether'}}
          application/json: {schema: {$ref: '#/components/schemas/AcquireTogether'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: This lease held it already; it has been renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockGrant'}}
        '201':
          description: Granted.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockGrant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '423': {$ref: '#/components/responses/Held'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/locks/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    post:
      operationId: lock_acquire
      summary: Acquire a lock
      description: >-
        Safe to repeat with the same `lease`. With `wait` the request stands in line, first come, first served, and leaves the
        line when the client hangs up.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Acquire'}}
          application/json: {schema: {$ref: '#/components/schemas/Acquire'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: This lease held it already; it has been renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockGrant'}}
        '201':
          description: Granted.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockGrant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/RoundOver'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '423': {$ref: '#/components/responses/Held'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    put:
      operationId: lock_renew
      summary: Renew the lease that holds a lock
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Renew'}}
          application/json: {schema: {$ref: '#/components/schemas/Renew'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LockGrant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/NotHolder'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    delete:
      operationId: lock_release
      summary: Release a lock
      description: >-
        A repeat is 200 again; after expiry it is 410.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Release'}}
          application/json: {schema: {$ref: '#/components/schemas/Release'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Released.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Released'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/NotHolder'}
        '410': {$ref: '#/components/responses/Ended'}
        '412': {$ref: '#/components/responses/StaleToken'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    get:
      operationId: lock_get
      summary: Who holds a lock, who waits
      description: >-
        A name nobody uses is free.
      parameters:
        - $ref: '#/components/parameters/consistency'
        - $ref: '#/components/parameters/index'
        - $ref: '#/components/parameters/wait'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The lock.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Lock'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/locks/{name}/holders/{token}:
    parameters: [{$ref: '#/components/parameters/name'}, {$ref: '#/components/parameters/token'}]
    get:
      operationId: lock_holder
      summary: The holder of a lock with this fencing token
      description: >-
        412 if no present holder has it.
      parameters:
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The holder.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/HolderDetail'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/StaleToken'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: lock_force_release
      summary: Take a lock from its holder
      description: >-
        For administrators. The holder is told at once.
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/ForceRelease'}}
          application/json: {schema: {$ref: '#/components/schemas/ForceRelease'}}
      security: [{apiKey: [admin]}, {}]
      responses:
        '200':
          description: Ended.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Forced'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/StaleToken'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/locks/{name}/hold:
    parameters: [{$ref: '#/components/parameters/name'}]
    post:
      operationId: lock_hold
      summary: Hold a lock for as long as the connection lasts
      description: >-
        The sidecar renews while the connection is open and releases when the client closes it. If the stream ends without `lost`, nothing was released: the same call with the same `lease` goes on. `wait` is without limit by default.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Acquire'}}
          application/json: {schema: {$ref: '#/components/schemas/Acquire'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: A stream. Each line, or the data of each server-sent event, is one object of this kind.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/x-ndjson: {schema: {$ref: '#/components/schemas/LockHoldEvent'}}
            text/event-stream: {schema: {$ref: '#/components/schemas/LockHoldEvent'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/RoundOver'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '423': {$ref: '#/components/responses/Held'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/locks/{name}/history:
    parameters: [{$ref: '#/components/parameters/name'}]
    get:
      operationId: lock_history
      summary: Who held a lock, and why they lost it
      description: >-
        The last 32 events, and apart from them the last 32 that were no plain grants and releases; oldest first.
      parameters:
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: What happened.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/History'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/values:
    get:
      operationId: value_list
      summary: List values
      description: >-
        The locks that have a value, with their values, sorted by name. `next` continues: give it as `after`.
      parameters:
        - $ref: '#/components/parameters/prefix'
        - $ref: '#/components/parameters/after'
        - $ref: '#/components/parameters/page'
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: A page of values.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ValueList'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/values/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    put:
      operationId: value_put
      summary: Write the value of a lock
      description: >-
        The value stays when the lock is released, so that the next holder can go on. With `token` the write counts only while this
        very grant holds the lock, or leads the election of that name. A body may have 200,704 bytes.
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/StoreValue'}}
          application/json: {schema: {$ref: '#/components/schemas/StoreValue'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Written.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ValueStored'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/NotWritten'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    delete:
      operationId: value_delete
      summary: Delete the value of a lock
      description: >-
        Under the same conditions as a write. It is no error if there is no value.
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/DeleteValue'}}
          application/json: {schema: {$ref: '#/components/schemas/DeleteValue'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Deleted.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ValueDeleted'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/NotWritten'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    get:
      operationId: value_get
      summary: The value of a lock
      description: >-
        With `version` and `wait` it waits for another version; only writes and deletions of the value count.
      parameters:
        - $ref: '#/components/parameters/consistency'
        - $ref: '#/components/parameters/version'
        - $ref: '#/components/parameters/waitVersion'
        - $ref: '#/components/parameters/raw'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The value.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Value'}}
            application/octet-stream: {schema: {type: string, description: 'The bytes of the value, with `raw`.'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '404': {$ref: '#/components/responses/NoValue'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/leases:
    post:
      operationId: lease_create
      summary: Make an explicit lease
      description: >-
        It may hold and wait for up to 256 names, and is its caller's to renew.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/CreateLease'}}
          application/json: {schema: {$ref: '#/components/schemas/CreateLease'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: This lease was there already; it has been renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LeaseGrant'}}
        '201':
          description: Made.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LeaseGrant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/leases/{id}:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: lease_renew
      summary: Renew a lease
      description: >-
        Says all that the lease holds and waits for.
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LeaseGrant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    delete:
      operationId: lease_release
      summary: Release a lease
      description: >-
        Releases everything that it holds.
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Released.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/LeaseReleased'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    get:
      operationId: lease_get
      summary: What a lease is
      parameters:
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The lease.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Lease'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/elections:
    get:
      operationId: election_list
      summary: List elections
      description: >-
        The elections that have candidates, sorted by name. `next` continues: give it as `after`.
      parameters:
        - $ref: '#/components/parameters/prefix'
        - $ref: '#/components/parameters/after'
        - $ref: '#/components/parameters/all'
        - $ref: '#/components/parameters/page'
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: A page of elections.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ElectionList'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/elections/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    post:
      operationId: election_campaign
      summary: Campaign
      description: >-
        Answers at once: leading, or standby with a position. A standby stands in line while its lease lives.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Campaign'}}
          application/json: {schema: {$ref: '#/components/schemas/Campaign'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: This lease campaigned already; it has been renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Candidacy'}}
        '201':
          description: Campaigning.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Candidacy'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '423': {$ref: '#/components/responses/Held'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    put:
      operationId: election_renew
      summary: Renew a candidacy
      description: >-
        Every third of the TTL. May change the value. With `wait` it answers when the candidate begins to lead or is over, or then; the
        sidecar keeps the lease meanwhile. A leader is answered after a third of its TTL at the latest.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/RenewCandidacy'}}
          application/json: {schema: {$ref: '#/components/schemas/RenewCandidacy'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Renewed.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Candidacy'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/NotHolder'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    delete:
      operationId: election_release
      summary: Resign
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/Release'}}
          application/json: {schema: {$ref: '#/components/schemas/Release'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Released.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Released'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '409': {$ref: '#/components/responses/NotHolder'}
        '410': {$ref: '#/components/responses/Ended'}
        '412': {$ref: '#/components/responses/StaleToken'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
    get:
      operationId: election_get
      summary: Who leads, who stands by
      parameters:
        - $ref: '#/components/parameters/consistency'
        - $ref: '#/components/parameters/index'
        - $ref: '#/components/parameters/wait'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The election.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Election'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/elections/{name}/holders/{token}:
    parameters: [{$ref: '#/components/parameters/name'}, {$ref: '#/components/parameters/token'}]
    delete:
      operationId: election_force_release
      summary: End the lead of a candidate
      description: >-
        For administrators. The holder is told at once.
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/ForceRelease'}}
          application/json: {schema: {$ref: '#/components/schemas/ForceRelease'}}
      security: [{apiKey: [admin]}, {}]
      responses:
        '200':
          description: Ended.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Forced'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/StaleToken'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/elections/{name}/hold:
    parameters: [{$ref: '#/components/parameters/name'}]
    post:
      operationId: election_hold
      summary: Campaign for as long as the connection lasts
      description: >-
        As with a lock: a standby stands in line, and leads when its turn comes.
      parameters:
        - $ref: '#/components/parameters/leaseHeader'
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/CampaignHold'}}
          application/json: {schema: {$ref: '#/components/schemas/CampaignHold'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: A stream. Each line, or the data of each server-sent event, is one object of this kind.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/x-ndjson: {schema: {$ref: '#/components/schemas/ElectionHoldEvent'}}
            text/event-stream: {schema: {$ref: '#/components/schemas/ElectionHoldEvent'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '410': {$ref: '#/components/responses/Ended'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '422': {$ref: '#/components/responses/Mismatch'}
        '423': {$ref: '#/components/responses/Held'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/elections/{name}/history:
    parameters: [{$ref: '#/components/parameters/name'}]
    get:
      operationId: election_history
      summary: Who led, and why they lost it
      description: >-
        The last 32 events, and apart from them the last 32 that were no plain grants and releases; oldest first.
      parameters:
        - $ref: '#/components/parameters/consistency'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: What happened.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
            Sidelock-Staleness-Ms: {$ref: '#/components/headers/Staleness'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/History'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/pipeline:
    post:
      operationId: pipeline
      summary: Many calls through one connection
      description: >-
        The body and the answer are streams of JSON objects, one on each line. Each call has an `id` and says what to `do`. Its answer
        has the same `id`, and a `status` and fields like those of the plain call. Answers come in the order in which the calls
        complete. The media type of the body does not matter.
      requestBody:
        content:
          application/x-ndjson: {schema: {$ref: '#/components/schemas/PipelineCall'}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: A stream. Each line is one object of this kind.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/x-ndjson: {schema: {$ref: '#/components/schemas/PipelineLine'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/events:
    get:
      operationId: events
      summary: Everything current, then what happens
      description: >-
        A stream of what this sidecar's replica applies, or, at an agent, a member's. First `state`, in several parts if it is large; then each event, once and in order. With
        `after` or the header Last-Event-ID it goes on after that id, or begins with `state` where that is no longer remembered.
      parameters:
        - $ref: '#/components/parameters/kind'
        - $ref: '#/components/parameters/prefix'
        - $ref: '#/components/parameters/since'
        - $ref: '#/components/parameters/lastEventID'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: A stream. Each line, or the data of each server-sent event, is one object of this kind.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/x-ndjson: {schema: {$ref: '#/components/schemas/Event'}}
            text/event-stream: {schema: {$ref: '#/components/schemas/Event'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/clients:
    get:
      operationId: client_list
      summary: What this sidecar keeps for clients that are connected to it
      description: >-
        The holds that are open here, and the requests that wait here. It is what this sidecar knows by its own clock, and needs no majority. What is
        in jeopardy comes first, the rest is sorted by name; what does not fit is counted.
      parameters:
        - $ref: '#/components/parameters/prefix'
        - $ref: '#/components/parameters/page'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: What it keeps.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ClientList'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
  /v1/session/create:
    put:
      operationId: consul_session_create
      summary: 'Consul: make a session'
      description: >-
        Consul's API for lock clients: see docs/existing-clients.md. A session needs a `TTL` from 10s to 24h. Names match in any case.
      security: [{apiKey: [write]}, {}]
      requestBody:
        content:
          application/json: {schema: {type: object}}
      responses:
        '200':
          description: It is made.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: object, required: [ID], properties: {ID: {type: string, format: uuid}}}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/session/renew/{session}:
    parameters: [{$ref: '#/components/parameters/session'}]
    put:
      operationId: consul_session_renew
      summary: 'Consul: renew a session'
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: It is renewed.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ConsulSessions'}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '404': {$ref: '#/components/responses/ConsulEnded'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/session/destroy/{session}:
    parameters: [{$ref: '#/components/parameters/session'}]
    put:
      operationId: consul_session_destroy
      summary: 'Consul: end a session'
      description: >-
        Keys that it still holds stay closed for its lock-delay or longer.
        The API key must be the one that made the session, or have the same prefixes or `"*"`.
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: It has ended.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {const: true}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/session/info/{session}:
    parameters: [{$ref: '#/components/parameters/session'}]
    get:
      operationId: consul_session_get
      summary: 'Consul: a session; index=N waits for its end'
      parameters:
        - {name: index, in: query, description: 'Answer when X-Consul-Index is another.', schema: {type: integer, minimum: 0}}
        - {name: wait, in: query, description: 'Or after so long, at most 10m.', schema: {type: string, default: 5m}}
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The session, or an empty list.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ConsulSessions'}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
        '503': {$ref: '#/components/responses/ConsulUnconfirmed'}
  /v1/kv/{key}:
    parameters: [{name: key, in: path, required: true, description: 'The name of a lock, with / for :. No other colon.', schema: {type: string}}]
    get:
      operationId: consul_key_get
      summary: 'Consul: the value of a lock, and who holds it; or all with a prefix'
      description: >-
        404 if the key has neither a value nor a session. A `dc` other than the cluster's name (`dc1` if it has none) is rejected, and so is
        a namespace or partition other than `default`. Other parameters of Consul are ignored.
      parameters:
        - {name: index, in: query, description: 'Answer when X-Consul-Index is another.', schema: {type: integer, minimum: 0}}
        - {name: wait, in: query, description: 'Or after so long, at most 10m.', schema: {type: string, default: 5m}}
        - {name: recurse, in: query, description: 'All keys that begin with this one.', schema: {type: string}}
        - {name: keys, in: query, description: 'Only the names of these keys.', schema: {type: string}}
        - {name: separator, in: query, description: 'With keys: each name only up to the first separator after the prefix.', schema: {type: string}}
        - {name: raw, in: query, description: 'Only the value.', schema: {type: string}}
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: A list of keys, or with keys of their names.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ConsulKeys'}}
            application/octet-stream: {schema: {}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '404': {$ref: '#/components/responses/ConsulEnded'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
        '503': {$ref: '#/components/responses/ConsulUnconfirmed'}
    put:
      operationId: consul_key_put
      summary: 'Consul: write the value of a lock, acquire or release it'
      description: >-
        The body is the value, up to 32 KiB. To acquire or release a lock without a body leaves its value as it is.
      parameters:
        - {name: acquire, in: query, description: 'The session that is to hold it.', schema: {type: string, format: uuid}}
        - {name: release, in: query, description: 'The session that holds it.', schema: {type: string, format: uuid}}
        - {name: cas, in: query, description: 'Without a session: only if this is the ModifyIndex; 0: only if there is no such key.', schema: {type: integer, minimum: 0}}
        - {name: flags, in: query, description: 'Returned unchanged.', schema: {type: integer, minimum: 0}}
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: Whether that was done.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: boolean}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
    delete:
      operationId: consul_key_delete
      summary: 'Consul: delete the value of a lock, and take it from its holder'
      description: >-
        The holder is told at once. The lock is free when its session would have expired, or at once if that has the behavior delete and
        a lock-delay below 1 s. An API key without `admin` must be one that may use that session.
      parameters:
        - {name: cas, in: query, description: 'Only if this is the ModifyIndex.', schema: {type: integer, minimum: 0}}
        - {name: recurse, in: query, description: 'All keys that begin with this one.', schema: {type: string}}
      security: [{apiKey: [write]}, {apiKey: [admin]}, {}]
      responses:
        '200':
          description: Whether that was done.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: boolean}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/txn:
    put:
      operationId: consul_transaction
      summary: 'Consul: a transaction of a single set or cas'
      description: >-
        The body is a JSON list with one KV operation whose verb is `set` or `cas`. All other transactions are rejected with 400.
      security: [{apiKey: [write]}, {}]
      responses:
        '200':
          description: The key was written. The result has its new indexes.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: object, required: [Results, Errors]}}
        '409':
          description: The index of a `cas` is stale, and nothing was written.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: object, required: [Results, Errors]}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/agent/service/register:
    put:
      operationId: consul_service_register
      summary: 'Consul: refused, for sidelock registers no services'
      security: [{apiKey: [write]}, {}]
      responses:
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/status/leader:
    get:
      operationId: consul_leader
      summary: 'Consul: the address of the Raft leader'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The leader's peer address, or an empty string if none is known.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: string}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /v1/agent/self:
    get:
      operationId: consul_agent
      summary: 'Consul: the name of this sidecar'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: Name and address.
          headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
          content:
            application/json: {schema: {type: object, required: [Config, Member]}}
        '400': {$ref: '#/components/responses/ConsulInvalid'}
        '401': {$ref: '#/components/responses/ConsulUnauthenticated'}
        '403': {$ref: '#/components/responses/ConsulRefused'}
        '413': {$ref: '#/components/responses/ConsulTooLarge'}
        '500': {$ref: '#/components/responses/ConsulFailed'}
  /health/leader/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    get:
      operationId: health_leader
      summary: Does a candidate of this sidecar lead
      description: >-
        For load balancers. Nobody is asked: the sidecar goes by its own clock, and says no before another candidate can lead. Also served on --ops-addr.
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: It leads.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Leading'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/NotLeading'}
  /v1/cluster:
    get:
      operationId: cluster_get
      summary: The group, as this sidecar last knew it
      description: >-
        Needs no majority.
      parameters:
        - $ref: '#/components/parameters/localOnly'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The group.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Cluster'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
  /v1/cluster/leader:
    get:
      operationId: cluster_leader
      summary: The Raft leader, as this sidecar last knew it
      description: >-
        Needs no majority.
      parameters:
        - $ref: '#/components/parameters/localOnly'
      security: [{apiKey: [read]}, {}]
      responses:
        '200':
          description: The Raft leader.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/RaftLeader'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/cluster/limits:
    put:
      operationId: limits_change
      summary: Change the limits of the group
      description: >-
        For administrators. Changes the limits that are given, and returns all. Lower limits end nothing, they only refuse new work.
      requestBody:
        content:
          application/x-www-form-urlencoded: {schema: {$ref: '#/components/schemas/ChangeLimits'}}
          application/json: {schema: {$ref: '#/components/schemas/ChangeLimits'}}
      security: [{apiKey: [admin]}, {}]
      responses:
        '200':
          description: The limits in effect.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Limits'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Unknown'}
  /v1/cluster/members/{id}:
    parameters: [{$ref: '#/components/parameters/member'}]
    delete:
      operationId: member_remove
      summary: Take out a member that is gone for good
      description: >-
        For administrators. A spare takes its place, if there is one. A member that runs goes on as an agent, and may become a member again;
        one that is removed while it is away joins anew when it comes back.
      security: [{apiKey: [admin]}, {}]
      responses:
        '200':
          description: Removed; the member as it was.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Removed'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '404': {$ref: '#/components/responses/NoSuchMember'}
        '409': {$ref: '#/components/responses/NotRemoved'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/MaybeRemoved'}
  /:
    get:
      operationId: index
      summary: What can be asked
      security: []
      responses:
        '200':
          description: The calls.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Index'}}
        '303':
          description: For browsers (`Accept` has `text/html`). The page is at `/ui`.
          headers:
            Location: {schema: {type: string}}
        '403': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
  /livez:
    get:
      operationId: livez
      summary: Is this process alive
      security: []
      responses:
        '200':
          description: Alive.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Live'}}
        '403': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
  /readyz:
    get:
      operationId: readyz
      summary: Is this sidecar ready
      description: >-
        True as soon as this sidecar can grant locks, until draining, also through a lock outage. False while the Raft leader refuses this sidecar.
      parameters:
        - $ref: '#/components/parameters/quorum'
        - $ref: '#/components/parameters/settled'
      security: []
      responses:
        '200':
          description: Ready.
          headers:
            Sidelock-Index: {$ref: '#/components/headers/Index'}
            Sidelock-Node: {$ref: '#/components/headers/Node'}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Ready'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '403': {$ref: '#/components/responses/Refused'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/MediaType'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /metrics:
    get:
      operationId: metrics
      summary: Metrics for Prometheus
      security: [{apiKey: [read]}, {}]
      responses:
        '200': {description: The text., content: {text/plain: {schema: {type: string}}}}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Refused'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
  /ui:
    get:
      operationId: ui
      summary: A page for people, which reads this API and changes nothing
      description: >-
        It needs no key, but asks for one where its calls need one.
      security: []
      responses:
        '200': {description: The page., content: {text/html: {schema: {type: string}}}}
        '403': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
  /ui/{file}:
    parameters: [{$ref: '#/components/parameters/file'}]
    get:
      operationId: ui_file
      summary: What that page is made of
      security: []
      responses:
        '200':
          description: The file.
          content:
            text/css: {schema: {type: string}}
            text/javascript: {schema: {type: string}}
            image/svg+xml: {schema: {type: string}}
        '403': {$ref: '#/components/responses/Refused'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
  /openapi.yaml:
    get:
      operationId: openapi
      summary: This description
      security: []
      responses:
        '200': {description: The text., content: {application/yaml: {schema: {type: string}}}}
        '403': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
components:
  securitySchemes:
    apiKey: {type: http, scheme: bearer, description: An API key of the sidecar's access file.}
  headers:
    Index: {description: The log index at which the answer holds true., required: true, schema: {type: integer, minimum: 0}}
    Node: {description: The name of the sidecar that answered., required: true, schema: {type: string}}
    Staleness: {description: 'Of a local read: time since this node had applied all that was committed.', schema: {type: integer, minimum: 0}}
    Challenge: {description: How to authenticate., required: true, schema: {type: string, pattern: '^Bearer '}}
    RetryAfter: {description: Whole seconds., required: true, schema: {type: integer, minimum: 1}}
    ConsulIndex: {description: 'For Consul clients: the index of the last change.', required: true, schema: {type: integer, minimum: 1}}
    Allow: {description: The methods of this path., required: true, schema: {type: string}}
  parameters:
    index: {name: index, in: query, description: 'Answer when the `index` of the resource exceeds this.', schema: {$ref: '#/components/schemas/LogIndex'}}
    wait: {name: wait, in: query, description: 'Or after so long, with the body either way. Goes with index.', schema: {$ref: '#/components/schemas/Duration'}}
    version: {name: version, in: query, description: 'The version that the caller knows; 0: no value.', schema: {$ref: '#/components/schemas/Version'}}
    raw: {name: raw, in: query, description: Answer with the bytes of the value alone., schema: {enum: [0, 1, true, false], default: 0}}
    waitVersion: {name: wait, in: query, description: 'Answer as soon as the value has another version, or after so long. Goes with version.', schema: {$ref: '#/components/schemas/Duration'}}
    kind: {name: kind, in: query, description: Only those., schema: {enum: [lock, election]}}
    since: {name: after, in: query, description: Go on after this event., schema: {$ref: '#/components/schemas/EventID'}}
    lastEventID: {name: Last-Event-ID, in: header, description: 'The same, as browsers send it; it counts more.', schema: {$ref: '#/components/schemas/EventID'}}
    name: {name: name, in: path, required: true, schema: {$ref: '#/components/schemas/Name'}}
    id: {name: id, in: path, required: true, schema: {$ref: '#/components/schemas/LeaseID'}}
    member: {name: id, in: path, required: true, description: 'The ID of a member, as GET /v1/cluster has it.', schema: {type: string}}
    session: {name: session, in: path, required: true, description: The ID of a Consul session., schema: {type: string}}
    file: {name: file, in: path, required: true, schema: {type: string}}
    leaseHeader: {name: Sidelock-Lease, in: header, description: 'The same as the parameter `lease`; give one of them.', schema: {$ref: '#/components/schemas/LeaseID'}}
    consistency: {name: consistency, in: query, description: '`local` reads this sidecar''s replica. An agent has none, and answers 503 `not_ready`.', schema: {type: string, enum: [linearizable, local], default: linearizable}}
    localOnly: {name: consistency, in: query, schema: {type: string, enum: [local], default: local}}
    token: {name: token, in: path, required: true, schema: {$ref: '#/components/schemas/Token'}}
    prefix: {name: prefix, in: query, description: 'Only names that begin so. A key that reaches no such name is refused.', schema: {type: string, maxLength: 128}}
    after: {name: after, in: query, description: Names greater than this one., schema: {type: string, maxLength: 128}}
    all: {name: all, in: query, description: 'Add names that nobody uses now, if the group remembers their history.', schema: {enum: [0, 1, true, false], default: 0}}
    page: {name: page_size, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
    quorum: {name: quorum, in: query, description: Also ask for a Raft leader now., schema: {enum: [0, 1, true, false], default: 0}}
    settled: {name: settled, in: query, description: 'Also wait, for up to a minute after its start, for each voter that was lost since. For rolling updates.', schema: {enum: [0, 1, true, false], default: 0}}
  responses:
    Invalid:
      description: The request is not valid.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [invalid_request, invalid_name, invalid_ttl, invalid_wait, invalid_lease, invalid_limit, invalid_mode, invalid_owner, invalid_round, invalid_metadata, invalid_value, invalid_token, invalid_reason, invalid_consistency]}
                  status: {const: 400}
    Unauthenticated:
      description: The API key is missing, or not known here.
      headers:
        WWW-Authenticate: {$ref: '#/components/headers/Challenge'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [unauthenticated]}
                  status: {const: 401}
    Refused:
      description: Not from here, or not by this caller.
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [forbidden, host_not_allowed, cross_origin]}
                  status: {const: 403}
    NotFound:
      description: Nothing is here.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [not_found]}
                  status: {const: 404}
    NoValue:
      description: The lock has no value.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [no_value]}
                  status: {const: 404}
    NoSuchMember:
      description: The group has no such member, or not any more.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [no_such_member]}
                  status: {const: 404}
    NotRemoved:
      description: It is an agent and no member, or the group would be without a majority.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [not_a_member, last_voter, no_majority_left]}
                  status: {const: 409}
    MaybeRemoved:
      description: 'It may have been removed: see GET /v1/cluster, and repeat the call.'
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [outcome_unknown]}
                  status: {const: 504}
    MethodNotAllowed:
      description: The path has other methods.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
        Allow: {$ref: '#/components/headers/Allow'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [method_not_allowed]}
                  status: {const: 405}
    RoundOver:
      description: The round of the request is done, or has failed for good.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [round_done, round_failed]}
                  status: {const: 409}
    NotHolder:
      description: The lease does not hold this name, or its grant must be named by token.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [not_holder, token_required]}
                  status: {const: 409}
    Ended:
      description: The lease has ended.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [lease_ended]}
                  status: {const: 410}
    StaleToken:
      description: No present holder has this token.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [stale_token]}
                  status: {const: 412}
    NotWritten:
      description: Nothing happened. No present holder has the token, or the value has another version.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [stale_token, value_changed]}
                  status: {const: 412}
    TooLarge:
      description: The body is too large.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [body_too_large]}
                  status: {const: 413}
    MediaType:
      description: The body has a type that is not read here.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [unsupported_media_type]}
                  status: {const: 415}
    Mismatch:
      description: A repeat with other parameters, or a lease that belongs elsewhere.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [lease_mismatch]}
                  status: {const: 422}
    Held:
      description: Not granted.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
        Retry-After: {$ref: '#/components/headers/RetryAfter'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [lock_held, wait_timeout]}
                  status: {const: 423}
                required: [queue_length, holders]
    TooMany:
      description: Too much at once; nothing happened.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
        Retry-After: {$ref: '#/components/headers/RetryAfter'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [too_many_waiters, too_many_leases, quota_exceeded, values_full, sidecar_full, overloaded]}
                  status: {const: 429}
    Internal:
      description: Something is wrong with this sidecar; nothing happened.
      headers:
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [internal]}
                  status: {const: 500}
    Unavailable:
      description: Nothing happened.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
        Retry-After: {$ref: '#/components/headers/RetryAfter'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [no_leader, no_quorum, not_ready, draining]}
                  status: {const: 503}
    NotLeading:
      description: No candidate of this sidecar leads, or it can no longer be sure.
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
        Retry-After: {$ref: '#/components/headers/RetryAfter'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [not_leading]}
                  status: {const: 503}
    Unknown:
      description: 'It may have happened: repeat the call with the lease in this answer; a forced release, which has none, as it was.'
      headers:
        Sidelock-Index: {$ref: '#/components/headers/Index'}
        Sidelock-Node: {$ref: '#/components/headers/Node'}
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Problem'
              - properties:
                  code: {x-extensible-enum: [outcome_unknown]}
                  status: {const: 504}
    ConsulInvalid:
      description: The request is not valid, or needs what sidelock does not have.
      content: {text/plain: {schema: {type: string}}}
    ConsulRefused:
      description: Not from here, or not by this caller.
      content: {text/plain: {schema: {type: string}}}
    ConsulTooLarge:
      description: The body is too large.
      content: {text/plain: {schema: {type: string}}}
    ConsulFailed:
      description: The session has ended or cannot be made, or the group cannot answer now. Consul clients repeat a request after this status alone.
      content: {text/plain: {schema: {type: string}}}
    ConsulUnconfirmed:
      description: No quorum confirmed the read in time. Consul clients do not retry it, so a holder treats its lock as lost.
      content: {text/plain: {schema: {type: string}}}
    ConsulUnauthenticated:
      description: The API key is missing, or not known here.
      headers: {WWW-Authenticate: {$ref: '#/components/headers/Challenge'}}
      content: {text/plain: {schema: {type: string}}}
    ConsulEnded:
      description: There is no such key, or the session has ended.
      headers: {X-Consul-Index: {$ref: '#/components/headers/ConsulIndex'}}
      content: {text/plain: {schema: {type: string}}}
  schemas:
    Name: {type: string, pattern: '^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$'}
    Names: {type: array, minItems: 1, maxItems: 16, items: {$ref: '#/components/schemas/Name'}, description: 'In a form, commas separate them: names=a,b'}
    LeaseID: {type: string, pattern: '^[A-Za-z0-9_-]{22,64}$', description: 'Who has it may renew and release: keep it out of logs.'}
    Owner: {type: string, minLength: 1, maxLength: 256, description: 'The caller''s name for itself; printable. The default is the sidecar''s name.'}
    Token: {type: integer, minimum: 1, maximum: 9007199254740991, description: 'A fencing token: it rises with every grant in the group.'}
    Duration: {type: string, description: 'A number with a unit, such as 500ms, 15s or 1m30s.', examples: [15s]}
    Milliseconds: {type: integer, minimum: 0}
    LogIndex: {type: integer, minimum: 0, maximum: 9007199254740991}
    Metadata: {type: object, additionalProperties: {type: string}, description: 'Up to 4 KiB, keys and values together.'}
    EndReason: {type: string, x-extensible-enum: [expired, released, disconnected, forced]}
    RoundName: {type: string, minLength: 1, maxLength: 128}
    ExitCode: {type: integer, minimum: 0, maximum: 255}
    HolderLimit: {type: [integer, 'null'], minimum: 1, maximum: 10000, description: At most this many holders; null is no limit.}

    Acquire:
      type: object
      additionalProperties: false
      patternProperties: {'^metadata\.': {type: string, description: In forms and query strings.}}
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration', default: 15s, description: From 1s to 24h.}
        wait: {$ref: '#/components/schemas/Duration', default: '0', description: Stand in line so long; up to 24h.}
        lease: {$ref: '#/components/schemas/LeaseID', description: 'An explicit lease to attach to, or a new ID of the caller''s own randomness.'}
        limit: {type: integer, minimum: 1, maximum: 10000, default: 1, description: At most this many holders. Not together with mode.}
        mode: {type: string, enum: [exclusive, shared], description: Exclusive is limit 1; shared has no limit of its own.}
        round: {$ref: '#/components/schemas/RoundName', description: 'The run of a regular job, such as 2026-12-22. The lock is granted for it until it is done, or failed as often as `attempts` allows.'}
        attempts: {type: integer, minimum: 1, maximum: 100, default: 1, description: How often the round may run until it is done.}
        next: {$ref: '#/components/schemas/Duration', description: 'Time until the next round is due, for display and alerts.'}
        metadata: {$ref: '#/components/schemas/Metadata'}
    AcquireTogether:
      type: object
      additionalProperties: false
      required: [names]
      patternProperties: {'^metadata\.': {type: string, description: In forms and query strings.}}
      properties:
        names: {$ref: '#/components/schemas/Names'}
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration', default: 15s, description: From 1s to 24h.}
        wait: {$ref: '#/components/schemas/Duration', default: '0', description: 'Stand in all lines so long; up to 1m, because others cannot have the free ones of these locks meanwhile.'}
        lease: {$ref: '#/components/schemas/LeaseID', description: A new ID of the caller's own randomness.}
        metadata: {$ref: '#/components/schemas/Metadata'}
    Renew:
      type: object
      additionalProperties: false
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
    RenewCandidacy:
      type: object
      additionalProperties: false
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
        value: {type: string, maxLength: 1024}
        wait: {$ref: '#/components/schemas/Duration', default: '0', description: Answer at a change of state or after so long.}
    Release:
      type: object
      additionalProperties: false
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
        token: {$ref: '#/components/schemas/Token', description: Names the grant; required if the lease is explicit.}
        unused: {type: boolean, default: false, description: 'Nothing ran under the grant, so its round may run again.'}
        exit: {$ref: '#/components/schemas/ExitCode', description: 'How the round ended: 0 is done. Without it, the round counts as lost.'}
    ForceRelease:
      type: object
      additionalProperties: false
      required: [reason]
      properties:
        reason: {type: string, minLength: 1, maxLength: 256, description: 'For the history and, unless `immediate` is set, for the former holder.'}
        immediate: {type: boolean, default: false, description: 'Do not wait for the holder. Unsafe.'}
    CreateLease:
      type: object
      additionalProperties: false
      patternProperties: {'^metadata\.': {type: string, description: In forms and query strings.}}
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration', default: 15s}
        lease: {$ref: '#/components/schemas/LeaseID'}
        metadata: {$ref: '#/components/schemas/Metadata'}
    Campaign:
      type: object
      additionalProperties: false
      patternProperties: {'^metadata\.': {type: string, description: In forms and query strings.}}
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration', default: 15s}
        value: {type: string, maxLength: 1024, description: 'An address, say: what others need to know of the leader.'}
        lease: {$ref: '#/components/schemas/LeaseID'}
        metadata: {$ref: '#/components/schemas/Metadata'}

    CampaignHold:
      type: object
      additionalProperties: false
      patternProperties: {'^metadata\.': {type: string, description: In forms and query strings.}}
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration', default: 15s}
        wait: {$ref: '#/components/schemas/Duration', description: Stand in line so long; without limit if not given.}
        value: {type: string, maxLength: 1024}
        lease: {$ref: '#/components/schemas/LeaseID'}
        metadata: {$ref: '#/components/schemas/Metadata'}

    PipelineCall:
      description: A line that the client sends. `do` says which of the parameters it takes.
      type: object
      additionalProperties: false
      required: [id, do]
      properties:
        id: {type: integer, minimum: 1, description: Give each call a number of its own.}
        do:
          enum: [acquire, hold, resume, renew, release, alive, cancel]
          description: >-
            `hold` acquires a lock, or campaigns. The sidecar renews and releases the lock or the leadership as with a hold stream.
            After the end of another connection, `resume` keeps what its lease holds. `alive` asks which holds were renewed since the
            last `alive`. `cancel` ends a call that waits or holds.
        kind: {enum: [lock, election], default: lock, description: '`acquire` is for locks.'}
        name: {$ref: '#/components/schemas/Name'}
        value: {type: string, maxLength: 1024, description: 'Of a candidate, for `hold`.'}
        names: {$ref: '#/components/schemas/Names', description: 'Of `acquire`, `hold` and `resume`, instead of `name`: several locks at once.'}
        owner: {$ref: '#/components/schemas/Owner'}
        ttl: {$ref: '#/components/schemas/Duration'}
        wait: {$ref: '#/components/schemas/Duration'}
        lease: {$ref: '#/components/schemas/LeaseID'}
        limit: {type: integer, minimum: 1, maximum: 10000}
        mode: {enum: [exclusive, shared]}
        round: {$ref: '#/components/schemas/RoundName'}
        attempts: {type: integer, minimum: 1, maximum: 100}
        next: {$ref: '#/components/schemas/Duration'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        token: {$ref: '#/components/schemas/Token'}
        unused: {type: boolean}
        exit: {$ref: '#/components/schemas/ExitCode'}
        call: {type: integer, minimum: 1, description: 'The `id` of the call that `cancel` ends.'}
    PipelineLine:
      description: A line that the sidecar sends, either an answer with `status` or an `event` of a call that waits or holds a lock.
      anyOf:
        - type: object
          required: [id, status, name, state, lease, owner, token, limit, ttl_ms, valid_for_ms]
          properties:
            id: {$ref: '#/components/schemas/CallID'}
            status: {enum: [200, 201]}
            name: {$ref: '#/components/schemas/Name'}
            names: {type: array, items: {$ref: '#/components/schemas/Name'}, description: All locks that were acquired at once.}
            state: {type: string, x-extensible-enum: [held, leading]}
            lease: {$ref: '#/components/schemas/LeaseID'}
            owner: {$ref: '#/components/schemas/Owner'}
            token: {$ref: '#/components/schemas/Token'}
            limit: {$ref: '#/components/schemas/HolderLimit'}
            ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
            valid_for_ms: {$ref: '#/components/schemas/Milliseconds', description: Counts from when the call was sent.}
        - type: object
          required: [id, status, name, state]
          properties:
            id: {$ref: '#/components/schemas/CallID'}
            status: {const: 200}
            name: {$ref: '#/components/schemas/Name'}
            state: {const: released}
        - type: object
          required: [id, status, holds]
          properties:
            id: {$ref: '#/components/schemas/CallID'}
            status: {const: 200}
            holds:
              type: array
              items:
                type: object
                required: [valid_for_ms, calls]
                properties:
                  valid_for_ms: {$ref: '#/components/schemas/Milliseconds', description: Counts from when `alive` was sent.}
                  calls: {type: array, items: {$ref: '#/components/schemas/CallID'}}
            draining: {type: boolean, description: The sidecar is stopping. Resume the holds through another one.}
        - type: object
          required: [id, status, found]
          properties:
            id: {$ref: '#/components/schemas/CallID'}
            status: {const: 200}
            found: {type: boolean}
        - type: object
          required: [id, event]
          properties:
            id: {$ref: '#/components/schemas/CallID'}
            event: {type: string, x-extensible-enum: [queued, jeopardy, lost, alive], description: '`alive` comes after 15 s without a line, with the id 0.'}
            position: {type: integer, minimum: 1}
            reason: {type: string}
            why: {type: string, description: 'The reason given with a forced release, or why the sidecar did not renew the lease.'}
        - type: object
          required: [id, type, code, title, status, retryable, detail]
          properties:
            id: {$ref: '#/components/schemas/CallID', description: 0 if the line has no valid one.}
            type: {type: string, pattern: '^urn:sidelock:problem:[a-z_]+$'}
            code: {type: string}
            title: {type: string}
            status: {type: integer, minimum: 400}
            retryable: {type: boolean}
            retry_after: {type: integer, minimum: 1, description: Seconds.}
            detail: {type: string}
            param: {type: string}
            lease: {$ref: '#/components/schemas/LeaseID'}
            queue_length: {type: integer, minimum: 0}
            holders: {type: array, maxItems: 16, items: {$ref: '#/components/schemas/Holder'}}
            reason: {$ref: '#/components/schemas/EndReason'}
            ended_ago_ms: {$ref: '#/components/schemas/Milliseconds'}
            why: {type: string}
    CallID: {type: integer, minimum: 0}
    LockHoldEvent:
      anyOf:
        - type: object
          required: [event, position, lease]
          properties:
            event: {const: queued}
            position: {type: integer, minimum: 1}
            lease: {$ref: '#/components/schemas/LeaseID'}
        - type: object
          required: [event, lease, token, ttl_ms, at_ms, valid_for_ms]
          properties:
            event: {const: held}
            lease: {$ref: '#/components/schemas/LeaseID'}
            token: {$ref: '#/components/schemas/Token'}
            ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
            at_ms: {$ref: '#/components/schemas/HoldAt'}
            valid_for_ms: {$ref: '#/components/schemas/HoldValidFor'}
        - $ref: '#/components/schemas/HoldSign'
    ElectionHoldEvent:
      anyOf:
        - type: object
          required: [event, position, lease]
          properties:
            event: {const: standby}
            position: {type: integer, minimum: 1}
            lease: {$ref: '#/components/schemas/LeaseID'}
        - type: object
          required: [event, lease, token, ttl_ms, at_ms, valid_for_ms]
          properties:
            event: {const: leading}
            lease: {$ref: '#/components/schemas/LeaseID'}
            token: {$ref: '#/components/schemas/Token'}
            ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
            at_ms: {$ref: '#/components/schemas/HoldAt'}
            valid_for_ms: {$ref: '#/components/schemas/HoldValidFor'}
        - $ref: '#/components/schemas/HoldSign'
    HoldSign:
      anyOf:
        - type: object
          required: [event, at_ms, valid_for_ms]
          properties:
            event: {const: alive}
            at_ms: {$ref: '#/components/schemas/HoldAt'}
            valid_for_ms: {$ref: '#/components/schemas/HoldValidFor'}
        - type: object
          required: [event, at_ms, valid_for_ms, reason]
          properties:
            event: {const: jeopardy, description: 'The sidecar has not been able to renew, and half of the TTL is gone.'}
            at_ms: {$ref: '#/components/schemas/HoldAt'}
            valid_for_ms: {$ref: '#/components/schemas/HoldValidFor'}
            reason: {type: string, description: The code of the last attempt to renew.}
        - type: object
          required: [event, reason]
          properties:
            event: {const: lost, description: The stream ends.}
            reason: {type: string, x-extensible-enum: [expired, released, disconnected, forced, cluster_replaced, stale_sidecar, wait_timeout, round_done, round_failed]}
            why: {type: string, description: 'The reason given with a forced release, or why the sidecar did not renew the lease.'}
        - $ref: '#/components/schemas/LaterEvent'
    LaterEvent: {type: object, required: [event], description: An event that only a later release knows. Ignore it.}
    HoldAt:
      type: integer
      minimum: 0
      description: When this was written, counted from when the request for the stream reached the sidecar.
    HoldValidFor:
      type: integer
      minimum: 0
      description: >-
        How long the hold is certain from at_ms on. Unless more is said, stop at_ms + valid_for_ms after sending the request, whenever this arrives.
    EventID: {type: string, pattern: '^[0-9]+\.[0-9]+$', description: 'Log index and ordinal; the same on every sidecar.'}
    Event:
      anyOf:
        - $ref: '#/components/schemas/StateEvent'
        - $ref: '#/components/schemas/ChangeEvent'
        - $ref: '#/components/schemas/AliveEvent'
        - $ref: '#/components/schemas/LaterEvent'
    StateEvent:
      type: object
      required: [event, index, locks, elections, more]
      properties:
        event: {const: state}
        id: {$ref: '#/components/schemas/EventID', description: In the last part.}
        index: {$ref: '#/components/schemas/LogIndex'}
        locks: {type: array, items: {$ref: '#/components/schemas/Lock'}, description: Those in use.}
        elections: {type: array, items: {$ref: '#/components/schemas/Election'}}
        more: {type: boolean, description: Another part of the state follows.}
    ChangeEvent:
      type: object
      required: [event, id, kind, name, owner, token, at, via_node]
      properties:
        event: {type: string, x-extensible-enum: [granted, released, expired, disconnected, forced, queued, left, value_changed, freed, value_stored, value_deleted]}
        id: {$ref: '#/components/schemas/EventID'}
        kind: {type: string, x-extensible-enum: [lock, election]}
        name: {$ref: '#/components/schemas/Name'}
        owner: {type: string, maxLength: 256, description: 'Empty if a value was written or deleted without `token`.'}
        token: {type: [integer, 'null'], minimum: 1, maximum: 9007199254740991, description: 'Null for a waiter, and without an owner.'}
        at: {type: string, format: date-time, pattern: 'Z$'}
        via_node: {type: string}
        value: {type: string, description: Of an election.}
        waited_ms: {$ref: '#/components/schemas/Milliseconds', description: Of a grant.}
        late_ms: {$ref: '#/components/schemas/Milliseconds', description: Of an expiry.}
        reason: {type: string, description: Why a waiter left.}
        why: {type: string, description: The reason given with a forced release.}
        value_version: {$ref: '#/components/schemas/Version', description: 'Of a lock that has a value.'}
        value_size: {type: integer, minimum: 0, description: 'In bytes, with `value_version`.'}
    AliveEvent:
      type: object
      required: [event, id, staleness_ms]
      properties:
        event: {const: alive}
        id: {$ref: '#/components/schemas/EventID'}
        staleness_ms: {$ref: '#/components/schemas/Milliseconds'}

    LockGrant:
      type: object
      required: [name, state, lease, owner, token, limit, ttl_ms, valid_for_ms]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        names: {type: array, items: {$ref: '#/components/schemas/Name'}, description: All locks that were acquired at once.}
        state: {const: held}
        lease: {$ref: '#/components/schemas/LeaseID'}
        owner: {$ref: '#/components/schemas/Owner'}
        token: {$ref: '#/components/schemas/Token'}
        limit: {$ref: '#/components/schemas/HolderLimit'}
        ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
        valid_for_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Safe to rely on without asking anybody, counted from when the request was sent.'}
    Released:
      type: object
      required: [name, state]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {const: released}
    Forced:
      type: object
      required: [name, state, owner, token, free_in_ms]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {const: forced}
        owner: {$ref: '#/components/schemas/Owner'}
        token: {$ref: '#/components/schemas/Token'}
        free_in_ms: {$ref: '#/components/schemas/Milliseconds', description: 'The latest time. The former holder may release it before.'}
    Past:
      type: object
      required: [event, owner, token, at, ago_ms, via_node]
      properties:
        event: {type: string, x-extensible-enum: [granted, released, expired, disconnected, forced, value_changed, value_stored, value_deleted]}
        owner: {type: string, maxLength: 256, description: 'Empty if a value was written or deleted without `token`.'}
        token: {type: integer, minimum: 0, maximum: 9007199254740991, description: 0 without an owner.}
        at: {type: string, format: date-time, pattern: 'Z$'}
        ago_ms: {$ref: '#/components/schemas/Milliseconds', description: By the wall clock of the sidecar asked.}
        via_node: {type: string}
        waited_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Of a grant and its end: how long the holder had waited before the grant.'}
        held_ms: {$ref: '#/components/schemas/Milliseconds', description: Of an end.}
        last_renewed_ago_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Of an end: how long before it the lease was last renewed.'}
        why: {type: string, description: The reason given with a forced release.}
        value_version: {$ref: '#/components/schemas/Version', description: 'Of the value that the lock had then.'}
        value_size: {type: integer, minimum: 0, description: 'In bytes, with `value_version`.'}
    History:
      type: object
      required: [name, events, notable, index]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        events: {type: array, maxItems: 32, items: {$ref: '#/components/schemas/Past'}}
        notable: {type: array, maxItems: 32, items: {$ref: '#/components/schemas/Past'}}
        index: {$ref: '#/components/schemas/LogIndex'}
    Leading:
      type: object
      required: [name, leading, token, valid_for_ms]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        leading: {const: true}
        token: {$ref: '#/components/schemas/Token'}
        valid_for_ms: {$ref: '#/components/schemas/Milliseconds'}
    Holder:
      description: As shown in a refusal.
      type: object
      required: [owner, token, limit, held_ms, expires_in_ms, metadata]
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        token: {$ref: '#/components/schemas/Token'}
        limit: {$ref: '#/components/schemas/HolderLimit'}
        held_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Since the grant, by the wall clock.'}
        expires_in_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Until its deadline, if it is not renewed.'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        ended: {$ref: '#/components/schemas/EndReason', description: 'Why its lease has ended, where only its place is still taken.'}
    HolderDetail:
      type: object
      required: [owner, token, limit, held_ms, expires_in_ms, metadata, granted_at, last_renewed_ago_ms, via_node]
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        token: {$ref: '#/components/schemas/Token'}
        limit: {$ref: '#/components/schemas/HolderLimit'}
        held_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Since the grant, by the wall clock.'}
        expires_in_ms: {$ref: '#/components/schemas/Milliseconds'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        granted_at: {type: string, format: date-time, pattern: 'Z$', description: 'By the Raft leader''s wall clock; it decides nothing.'}
        last_renewed_ago_ms: {$ref: '#/components/schemas/Milliseconds'}
        via_node: {type: string, description: The sidecar that it came through.}
        ended: {$ref: '#/components/schemas/EndReason'}
    Waiter:
      type: object
      required: [owner, limit, waited_ms]
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        limit: {$ref: '#/components/schemas/HolderLimit'}
        waited_ms: {$ref: '#/components/schemas/Milliseconds'}
    Lock:
      type: object
      required: [name, state, limit, holders, queue, index]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {type: string, x-extensible-enum: [held, free], description: 'Held by anyone, or free.'}
        limit: {$ref: '#/components/schemas/HolderLimit', description: The strictest of its holders.}
        holders: {type: array, items: {$ref: '#/components/schemas/HolderDetail'}}
        queue: {type: array, items: {$ref: '#/components/schemas/Waiter'}}
        round: {$ref: '#/components/schemas/Round'}
        value_version: {$ref: '#/components/schemas/Version', description: 'Of its value, if it has one.'}
        value_size: {type: integer, minimum: 0, description: 'In bytes, with `value_version`.'}
        index: {$ref: '#/components/schemas/LogIndex', description: 'Of the last change of holders, queue or value; renewals are none.'}
    LockSummary:
      type: object
      required: [name, state, limit, holders, holder_count, queue_length, index]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {type: string, x-extensible-enum: [held, free]}
        limit: {$ref: '#/components/schemas/HolderLimit'}
        holders: {type: array, maxItems: 16, items: {$ref: '#/components/schemas/HolderDetail'}}
        holder_count: {type: integer, minimum: 0}
        queue_length: {type: integer, minimum: 0}
        round: {$ref: '#/components/schemas/Round'}
        value_version: {$ref: '#/components/schemas/Version', description: 'Of its value, if it has one.'}
        value_size: {type: integer, minimum: 0, description: 'In bytes, with `value_version`.'}
        index: {$ref: '#/components/schemas/LogIndex'}
    Round:
      description: 'The round that runs under the lock, or else the last one.'
      type: object
      required: [name, state, run, owner, via_node, began_at, took_ms]
      properties:
        name: {$ref: '#/components/schemas/RoundName'}
        state: {type: string, x-extensible-enum: [running, done, failed, lost], description: 'Lost: its holder died, lost the lock, or released it without `exit`.'}
        exit: {$ref: '#/components/schemas/ExitCode'}
        run: {type: integer, minimum: 1, description: 'The number of its last run, of which the other fields tell.'}
        owner: {$ref: '#/components/schemas/Owner'}
        via_node: {type: string, description: The sidecar that it came through.}
        began_at: {type: string, format: date-time, pattern: 'Z$'}
        took_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Until now, if it runs.'}
        failed_on: {type: string, description: The owner of the run before that.}
        next_at: {type: string, format: date-time, pattern: 'Z$', description: 'When the next round is due, if a request said so.'}
    LockList:
      type: object
      required: [locks, next]
      properties:
        locks: {type: array, items: {$ref: '#/components/schemas/LockSummary'}}
        next: {type: [string, 'null'], description: 'Give it as `after` for the next page; null is the end.'}

    Held:
      type: object
      required: [name, token]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        token: {$ref: '#/components/schemas/Token'}
    Waits:
      type: object
      required: [kind, name]
      properties:
        kind: {type: string, x-extensible-enum: [lock, election]}
        name: {$ref: '#/components/schemas/Name'}
        position: {type: integer, minimum: 1, description: 'In line. Only the answer to GET has it.'}
    LeaseGrant:
      type: object
      required: [lease, owner, ttl_ms, valid_for_ms, locks, elections, waits]
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
        owner: {$ref: '#/components/schemas/Owner'}
        ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
        valid_for_ms: {$ref: '#/components/schemas/Milliseconds'}
        locks: {type: array, items: {$ref: '#/components/schemas/Held'}}
        elections: {type: array, items: {$ref: '#/components/schemas/Held'}, description: Those that it leads.}
        waits: {type: array, items: {$ref: '#/components/schemas/Waits'}}
    LeaseReleased:
      type: object
      required: [lease, state]
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
        state: {const: released}
    Lease:
      type: object
      required: [lease, explicit, owner, ttl_ms, expires_in_ms, metadata, locks, elections, waits]
      properties:
        lease: {$ref: '#/components/schemas/LeaseID'}
        explicit: {type: boolean, description: 'Made by POST /v1/leases, not by an acquire or a campaign.'}
        owner: {$ref: '#/components/schemas/Owner'}
        ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
        expires_in_ms: {$ref: '#/components/schemas/Milliseconds', description: 'For people. A read renews nothing, so this is not safe to act on.'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        locks: {type: array, items: {$ref: '#/components/schemas/Held'}}
        elections: {type: array, items: {$ref: '#/components/schemas/Held'}}
        waits: {type: array, items: {$ref: '#/components/schemas/Waits'}}

    StoreValue:
      type: object
      additionalProperties: false
      properties:
        value: {type: string, description: 'Text of up to 32 KiB. Give this or `value_base64`.'}
        value_base64: {type: string, contentEncoding: base64, description: Any bytes.}
        flags: {type: string, pattern: '^[0-9]+$', default: '0', description: 'The number that Consul''s API returns as `Flags`. It is a string because it can exceed 2^53.'}
        token: {$ref: '#/components/schemas/Token', description: 'Only while the grant with this fencing token holds the lock.'}
        version: {$ref: '#/components/schemas/Version', description: 'Only if the value has this version; 0: only if there is none. With `token`, after a deletion during that grant, it must be the version of the deletion.'}
    DeleteValue:
      type: object
      additionalProperties: false
      properties:
        token: {$ref: '#/components/schemas/Token', description: 'Only while the grant with this fencing token holds the lock.'}
        version: {$ref: '#/components/schemas/Version', description: Only if the value has this version.}
    Version: {type: integer, minimum: 0, maximum: 9007199254740991}
    Value:
      type: object
      required: [name, version, size, written_at, holders]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        value: {type: string, description: Omitted if the value is no valid UTF-8.}
        value_base64: {type: string, contentEncoding: base64, description: 'In place of `value`, if that is omitted.'}
        version: {$ref: '#/components/schemas/Version', description: 'It rises with each write in the group, and never comes back.'}
        size: {type: integer, minimum: 0, description: In bytes.}
        written_at: {type: string, format: date-time, pattern: 'Z$'}
        holders: {type: array, items: {$ref: '#/components/schemas/Holder'}, description: Of the lock.}
        flags: {type: string, pattern: '^[0-9]+$', description: 'The `Flags` of Consul''s API. Omitted if 0.'}
        ephemeral: {type: boolean, description: 'The value is deleted when the current grant ends. Only Consul sessions write such values.'}
    ValueList:
      type: object
      required: [values, next]
      properties:
        values: {type: array, items: {$ref: '#/components/schemas/Value'}}
        next: {type: [string, 'null']}
    ValueStored:
      type: object
      required: [name, state, version, size]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {const: stored}
        version: {$ref: '#/components/schemas/Version'}
        size: {type: integer, minimum: 0}
    ValueDeleted:
      type: object
      required: [name, state]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {const: deleted}
        version: {$ref: '#/components/schemas/Version', description: 'Only with `token`: the version that the next conditional write under this grant must name.'}

    Candidacy:
      type: object
      required: [name, state, lease, owner, value, token, ttl_ms, valid_for_ms, position]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        state: {type: string, x-extensible-enum: [leading, standby]}
        lease: {$ref: '#/components/schemas/LeaseID'}
        owner: {$ref: '#/components/schemas/Owner'}
        value: {type: string}
        token: {type: [integer, 'null'], minimum: 1, maximum: 9007199254740991, description: Null for a standby.}
        ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
        valid_for_ms: {$ref: '#/components/schemas/Milliseconds'}
        position: {type: integer, minimum: 0, description: 'In line, from 1; 0 leads.'}
    Leader:
      type: [object, 'null']
      required: [owner, value, token, held_ms, expires_in_ms, metadata, granted_at, last_renewed_ago_ms, via_node]
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        value: {type: string}
        token: {$ref: '#/components/schemas/Token'}
        held_ms: {$ref: '#/components/schemas/Milliseconds', description: 'Since the grant, by the wall clock.'}
        expires_in_ms: {$ref: '#/components/schemas/Milliseconds'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        granted_at: {type: string, format: date-time, pattern: 'Z$'}
        last_renewed_ago_ms: {$ref: '#/components/schemas/Milliseconds'}
        via_node: {type: string}
        ended: {$ref: '#/components/schemas/EndReason'}
    Candidate:
      type: object
      required: [owner, value, waited_ms, metadata, via_node]
      properties:
        owner: {$ref: '#/components/schemas/Owner'}
        value: {type: string}
        waited_ms: {$ref: '#/components/schemas/Milliseconds'}
        metadata: {$ref: '#/components/schemas/Metadata'}
        via_node: {type: string}
    Election:
      type: object
      required: [name, leader, candidates, index]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        leader: {$ref: '#/components/schemas/Leader'}
        candidates: {type: array, items: {$ref: '#/components/schemas/Candidate'}, description: 'Standing in line, in order; not the leader.'}
        index: {$ref: '#/components/schemas/LogIndex'}
    ElectionSummary:
      type: object
      required: [name, leader, candidate_count, index]
      properties:
        name: {$ref: '#/components/schemas/Name'}
        leader: {$ref: '#/components/schemas/Leader'}
        candidate_count: {type: integer, minimum: 0}
        index: {$ref: '#/components/schemas/LogIndex'}
    ElectionList:
      type: object
      required: [elections, next]
      properties:
        elections: {type: array, items: {$ref: '#/components/schemas/ElectionSummary'}}
        next: {type: [string, 'null']}

    ClientList:
      type: object
      required: [clients, total, in_jeopardy, lost]
      properties:
        clients: {type: array, items: {$ref: '#/components/schemas/ConnectedClient'}}
        total: {type: integer, minimum: 0}
        in_jeopardy: {type: integer, minimum: 0}
        lost: {type: array, maxItems: 100, items: {$ref: '#/components/schemas/Loss'}, description: 'What holds that were open here lost, since this process started: the latest, and the last one first.'}
    Loss:
      type: object
      required: [kind, name, owner, token, reason, why, not_renewed, lost_ago_ms]
      properties:
        kind: {type: string, x-extensible-enum: [lock, election]}
        name: {$ref: '#/components/schemas/Name'}
        owner: {$ref: '#/components/schemas/Owner'}
        token: {type: integer, minimum: 1, maximum: 9007199254740991}
        reason: {type: string, description: As the hold stream said it.}
        why: {type: [string, 'null'], description: 'The reason given with a forced release, or why the sidecar did not renew the lease.'}
        not_renewed: {type: [string, 'null'], description: 'Why it could not be renewed when that was last tried: an error code.'}
        lost_ago_ms: {$ref: '#/components/schemas/Milliseconds'}
    ConnectedClient:
      type: object
      required: [kind, name, owner, state, stream, position, token, ttl_ms, valid_for_ms, jeopardy, reason]
      properties:
        kind: {type: string, x-extensible-enum: [lock, election]}
        name: {$ref: '#/components/schemas/Name'}
        owner: {$ref: '#/components/schemas/Owner'}
        state: {type: string, x-extensible-enum: [held, leading, queued, standby]}
        stream: {type: boolean, description: 'It is a hold, and ends with its stream; otherwise a request waits.'}
        position: {type: integer, minimum: 0, description: 'In line, from 1, when that was last learnt; 0 of a holder.'}
        token: {type: [integer, 'null'], minimum: 1, maximum: 9007199254740991}
        ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
        valid_for_ms: {type: [integer, 'null'], minimum: 0, description: How long it is surely held. Null while it waits.}
        jeopardy: {type: boolean, description: It could not be renewed for half of its TTL.}
        reason: {type: [string, 'null'], description: 'Why it could not be renewed when that was last tried: an error code.'}

    Role: {type: string, x-extensible-enum: [voter, spare, agent], description: 'A voter votes, a spare replicates and is ready to replace one, an agent only forwards and keeps leases.'}
    Member:
      type: object
      required: [name, id, address, role, zone, healthy, last_contact_ms, version]
      properties:
        name: {type: string}
        id: {type: string}
        address: {type: [string, 'null']}
        role: {$ref: '#/components/schemas/Role'}
        zone: {type: [string, 'null'], description: What fails together with it; null where nothing was said.}
        healthy: {type: boolean}
        last_contact_ms: {type: [integer, 'null'], minimum: 0, description: 'Null: never, or not known on this node.'}
        version: {type: [string, 'null']}
    MemberRef:
      type: [object, 'null']
      required: [name, id, address]
      properties:
        name: {type: string}
        id: {type: string}
        address: {type: [string, 'null']}
    Cluster:
      type: object
      required: [id, name, node, members, raft_leader, term, commit_index, applied_index, failure_tolerance, feature_level, health]
      properties:
        id: {type: [string, 'null'], description: Of the group; null until there is one.}
        name: {type: [string, 'null'], description: 'Of the group, from --cluster-name or the certificate of this sidecar; null without one.'}
        node: {$ref: '#/components/schemas/Self'}
        members: {type: array, items: {$ref: '#/components/schemas/Member'}, description: 'All sidecars of the group, agents too.'}
        raft_leader: {$ref: '#/components/schemas/MemberRef'}
        term: {type: integer, minimum: 0}
        commit_index: {$ref: '#/components/schemas/LogIndex'}
        applied_index: {$ref: '#/components/schemas/LogIndex'}
        failure_tolerance: {type: integer, description: How many more voters may be lost; negative without a majority.}
        feature_level: {type: integer, minimum: 0, description: 'Which features the group uses; 0 if this sidecar does not know it. It rises after an upgrade of all sidecars.'}
        health: {$ref: '#/components/schemas/Health'}
    Health:
      type: object
      description: How the group is, as the sidecar that answers sees it. `sidelock status` prints the same.
      required: [state, says, grants, causes, notes]
      properties:
        state: {type: string, x-extensible-enum: [healthy, at_risk, full, stopped], description: 'At risk: locks are granted, and the next failure can end that. Full: a limit is reached, and only held locks can be renewed. Stopped: this sidecar grants and renews nothing now.'}
        says: {type: string, description: 'The state, and what it means for locks.'}
        grants: {type: boolean, description: Whether this sidecar can grant locks now.}
        causes: {type: array, items: {type: string}, description: 'What is wrong and what to do, worst first.'}
        notes: {type: array, items: {type: string}, description: What is worth knowing and is no fault.}
    Self:
      type: object
      description: The sidecar that answers.
      required: [name, id, role, version, data_dir, troubles]
      properties:
        name: {type: string}
        id: {type: string}
        role: {oneOf: [{$ref: '#/components/schemas/Role'}, {type: 'null'}], description: Null before it has joined the group.}
        version: {type: [string, 'null']}
        data_dir: {type: [string, 'null'], description: 'Data directory on its machine, for `sidelock release --force`.'}
        troubles: {type: array, items: {type: string}, description: 'What an operator must put right on this sidecar, such as a wrong clock or a deleted data directory.'}
    ChangeLimits:
      type: object
      additionalProperties: false
      properties:
        max_leases: {type: integer, minimum: 100, maximum: 1000000}
        max_state_mib: {type: integer, minimum: 1, maximum: 1024, description: 'Size of names, owners, metadata and values.'}
        min_ttl: {$ref: '#/components/schemas/Duration', description: 'Shortest TTL of new leases, from 1s to 10s. The `--raft-timing` of the group may need more than 1s.'}
    Limits:
      type: object
      required: [max_leases, max_state_mib, min_ttl_ms]
      properties:
        max_leases: {type: integer}
        max_state_mib: {type: integer}
        min_ttl_ms: {$ref: '#/components/schemas/Milliseconds'}
    Removed:
      type: object
      required: [state, name, id, address, role, healthy]
      properties:
        state: {const: removed}
        name: {type: string, description: The ID where the name is not known here.}
        id: {type: string}
        address: {type: [string, 'null']}
        role: {oneOf: [{$ref: '#/components/schemas/Role'}, {type: 'null'}], description: What it had; null where that was not known here.}
        healthy: {type: boolean, description: 'Whether it was heard of: if it runs it goes on as an agent.'}
    RaftLeader:
      type: object
      required: [raft_leader, term]
      properties:
        raft_leader: {$ref: '#/components/schemas/MemberRef'}
        term: {type: integer, minimum: 0}

    Index:
      type: object
      required: [service, version, node, docs, try, calls]
      properties:
        service: {const: sidelock}
        version: {type: string}
        node: {type: string}
        docs: {type: string}
        try: {type: string}
        calls: {type: array, items: {$ref: '#/components/schemas/Call'}}
    Call:
      type: object
      required: [method, path, does, params]
      properties:
        method: {type: string}
        path: {type: string}
        does: {type: string}
        params: {type: array, items: {type: string}, description: 'Parameters that this sidecar knows. Calls of Consul''s API list none.'}
    Live:
      type: object
      required: [live]
      properties: {live: {const: true}}
    Ready:
      type: object
      required: [ready]
      properties: {ready: {const: true}}

    ConsulSessions:
      type: array
      maxItems: 1
      items:
        type: object
        required: [ID, Name, Node, LockDelay, Behavior, TTL, NodeChecks, ServiceChecks, CreateIndex, ModifyIndex]
        properties:
          ID: {type: string, format: uuid}
          Name: {type: string}
          Node: {type: string, minLength: 1}
          LockDelay: {type: integer, minimum: 0, description: In nanoseconds.}
          Behavior: {type: string, x-extensible-enum: [release, delete]}
          TTL: {type: string, description: As it was asked for.}
          NodeChecks: {type: array, items: {const: serfHealth}}
          ServiceChecks: {type: 'null'}
          CreateIndex: {type: integer, minimum: 1}
          ModifyIndex: {type: integer, minimum: 1}
    ConsulKeys:
      type: array
      minItems: 1
      items:
        anyOf:
          - {type: string}
          - type: object
            required: [LockIndex, Key, Flags, Value, CreateIndex, ModifyIndex]
            properties:
              LockIndex: {description: The fencing token; 0 if no session holds the key., type: integer, minimum: 0}
              Key: {type: string}
              Flags: {type: integer, minimum: 0}
              Value: {type: [string, 'null'], contentEncoding: base64}
              Session: {type: string, format: uuid}
              CreateIndex: {type: integer, minimum: 1}
              ModifyIndex: {type: integer, minimum: 1}

    Problem:
      description: A problem document (RFC 9457).
      type: object
      required: [type, code, title, status, retryable, detail]
      properties:
        type: {type: string, pattern: '^urn:sidelock:problem:[a-z_]+$'}
        code: {type: string}
        title: {type: string}
        status: {type: integer}
        retryable: {type: boolean, description: The same call may succeed later.}
        detail: {type: string, description: What is wrong and what to do.}
        param: {type: string, description: The parameter at fault.}
        lease: {$ref: '#/components/schemas/LeaseID', description: To repeat the call with.}
        queue_length: {type: integer, minimum: 0}
        holders: {type: array, maxItems: 16, items: {$ref: '#/components/schemas/Holder'}}
        reason: {$ref: '#/components/schemas/EndReason', description: Why the lease ended.}
        ended_ago_ms: {$ref: '#/components/schemas/Milliseconds'}
        why: {type: string, description: The reason given with a forced release.}
        version: {$ref: '#/components/schemas/Version', description: 'That the value has now, if it was not the one that the request names. Omitted if there is no value, unless `deleted` is set.'}
        deleted: {type: boolean, description: 'The value was deleted during the grant of the `token`. `version` is that of the deletion, and the write must name it.'}
