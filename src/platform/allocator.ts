/** Controls of glibc's `malloc`, which holds the memory of buffers and of LevelDB. */
export interface Allocator {
  /** Maps each block of at least this size separately, and limits the free end of each arena to twice this size. */
  setLargeBlockBytes(bytes: number): void;
  /** Returns the free pages between allocated blocks to the operating system. */
  trim(): void;
}

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;

/** Resolves with undefined if the C library is not glibc. The controls have no effect on a preloaded jemalloc. */
export async function bindAllocator(): Promise<Allocator | undefined> {
  if (process.platform !== 'linux') return undefined;
  try {
    const libc = (await import('koffi')).load(null);
    const mallopt = libc.func('int mallopt(int, int)');
    const mallocTrim = libc.func('int malloc_trim(size_t)');
    return {
      setLargeBlockBytes(bytes: number): void {
        mallopt(M_MMAP_THRESHOLD, bytes);
        mallopt(M_TRIM_THRESHOLD, 2 * bytes);
      },
      trim: () => void mallocTrim(0),
    };
  } catch {
    // musl does not export the functions.
    return undefined;
  }
}
