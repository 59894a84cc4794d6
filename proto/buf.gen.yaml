version: v2
clean: true
plugins:
  - local: ../node_modules/.bin/protoc-gen-ts_proto
    out: ../libs/core/wire/src/gen
    opt:
      - outputServices=grpc-js
      - outputClientImpl=false
      - env=node
      - esModuleInterop=true
      - importSuffix=.ts
      - enumsAsLiterals=true
      - unrecognizedEnum=false
      - unknownFields=true
      - oneof=unions-value
      - useOptionals=messages
      - forceLong=bigint
      - useDate=false
      - outputJsonMethods=false
  # All descriptors as one TypeScript module, for server reflection.
  - local: ['node', '../libs/core/wire/protoc-gen-descriptors.ts']
    out: ../libs/core/wire/src/gen
    strategy: all
