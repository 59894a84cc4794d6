version: v2
modules:
  - path: .
lint:
  use: [STANDARD]
  except:
    # One frame message serves Carry, Forward and Dial, so that a root proxy splices two streams without decoding payloads.
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
  ignore:
    # These definitions must match upstream gRPC.
    - grpc
  # These definitions must match upstream etcd.
  ignore_only:
    ENUM_VALUE_PREFIX: [etcd]
    ENUM_ZERO_VALUE_SUFFIX: [etcd]
    FIELD_LOWER_SNAKE_CASE: [etcd]
    PACKAGE_DIRECTORY_MATCH: [etcd]
    PACKAGE_VERSION_SUFFIX: [etcd]
    SERVICE_SUFFIX: [etcd]
breaking:
  use: [FILE, FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED]
  # A field may go if its number is reserved. A message may go with the last field or method that uses it.
  except: [FIELD_NO_DELETE, MESSAGE_NO_DELETE]
