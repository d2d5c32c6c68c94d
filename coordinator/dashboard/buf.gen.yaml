# Typed clients from the .proto files that the program itself is built from.
version: v2
inputs:
  - directory: ../../proto/proto
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: src/gen
    opt: target=ts
clean: true
