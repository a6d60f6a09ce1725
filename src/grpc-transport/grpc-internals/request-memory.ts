/**
 * Returns an allocator that gives each request of one call the same memory. Relies on grpc-js having copied a request
 * into its frame before it encodes the next. The reference is weak, so an idle call holds nothing.
 */
export function requestMemory(): (bytes: number) => Buffer<ArrayBuffer> {
  let kept: WeakRef<Buffer<ArrayBuffer>> | undefined;
  return (bytes) => {
    let memory = kept?.deref();
    if (memory === undefined || memory.byteLength < bytes) {
      memory = Buffer.allocUnsafeSlow(bytes);
      kept = new WeakRef(memory);
    }
    return memory.subarray(0, bytes);
  };
}
