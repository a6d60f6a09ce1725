// Detects and converts text encodings. This is a separate entry point, so that the CLI can read files without loading
// the protocol.
export * from './text-encoding.ts';
