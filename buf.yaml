# The schema's lint and the check for breaking changes: ops/dev/lint schema.
version: v2
modules:
  - path: Proto/schema
lint:
  use: [STANDARD]
  ignore: # published by others, whose names are on the wire
    - Proto/schema/google # protobuf's own types
    - Proto/schema/grpc # gRPC's standard services
    - Proto/schema/etcdserverpb # etcd
    - Proto/schema/dataplane # SLIM, family A
    - Proto/schema/posthouse/slimb # SLIM, family B
  ignore_only:
    # Published names: renaming a message changes the code that others generated. RPCs share a message where they answer alike.
    # Both ends of a session send the same frames.
    RPC_REQUEST_RESPONSE_UNIQUE:
      - Proto/schema/posthouse/v1/admin.proto
      - Proto/schema/posthouse/cluster
      - Proto/schema/posthouse/v1/queue.proto
    # A queue's stream carries all its requests, of which attaching is only the first.
    # The catalogue's queries and pages are also those of its index and its HTTP routes.
    RPC_REQUEST_STANDARD_NAME:
      - Proto/schema/posthouse/v1/admin.proto
      - Proto/schema/posthouse/cluster
      - Proto/schema/posthouse/v1/queue.proto
      - Proto/schema/posthouse/v1/catalogue.proto
    RPC_RESPONSE_STANDARD_NAME:
      - Proto/schema/posthouse/v1/admin.proto
      - Proto/schema/posthouse/cluster
      - Proto/schema/posthouse/v1/queue.proto
      - Proto/schema/posthouse/v1/catalogue.proto
    # The service's name is in the path of every call between nodes.
    SERVICE_SUFFIX: [Proto/schema/posthouse/cluster]
    # MLS_KIND_NONE says something: a message that is not MLS. So does STATE_GONE.
    ENUM_ZERO_VALUE_SUFFIX: [Proto/schema/posthouse/v1/channel.proto, Proto/schema/posthouse/queue]
breaking:
  use: [FILE] # also what breaks generated code, not the wire alone
