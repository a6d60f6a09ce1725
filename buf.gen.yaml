# Plain TypeScript interfaces with encode/decode, which use MessageReader and @bufbuild/protobuf's writer.
version: v2
clean: true
plugins:
  - local: [node, scripts/protoc-plugin.ts]
    out: src/codecs/gen
    opt:
      - esModuleInterop=true
      - importSuffix=.ts
      - forceLong=number
      - useJsTypeOverride=true
      - outputServices=generic-definitions
      - outputJsonMethods=false
      - outputPartialMethods=false
      - useExactTypes=false
      - oneof=unions-value
      - useMapType=true
      - unrecognizedEnum=false
      - removeEnumPrefix=true
      - stringEnums=false
      # Node.js runs no `enum`, because it only strips types.
      - enumsAsLiterals=true
      - useOptionals=none
      - comments=false
      # Keeps the utility types private to each file, so that re-exporting all files causes no name conflicts.
      - exportCommonSymbols=false
inputs:
  - directory: proto
