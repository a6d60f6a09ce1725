declare module 'snappyjs' {
  export function compress(plain: Uint8Array): Uint8Array;
  /** Throws if the input is not valid Snappy data. */
  export function uncompress(compressed: Uint8Array, maxLength?: number): Uint8Array;
}
