declare module 'snappyjs' {
  /** Throws if the input is not valid Snappy data. */
  export function uncompress(compressed: Uint8Array, maxLength?: number): Uint8Array;
}
