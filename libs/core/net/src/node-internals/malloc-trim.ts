/**
 * Returns the free pages inside glibc's heap to the operating system. By itself, glibc returns only the end of the heap,
 * so one live allocation keeps the TLS buffers of a whole burst of connections resident.
 *
 * Node has no binding for malloc_trim(3), but SQLite's extension loader calls a named function of a shared library. The
 * function takes the loader's first argument, a pointer, as the size to leave at the end of the heap, for which any value
 * is valid. The loader takes its result for an error if memory was released.
 *
 * @returns Whether memory was released. It is false with other C libraries, and if Node was built without SQLite.
 */
export function trimMalloc(): boolean {
  if (process.platform !== 'linux') return false;
  try {
    const { DatabaseSync } = process.getBuiltinModule('node:sqlite');
    const database: ExtensionLoader = new DatabaseSync(':memory:', { allowExtension: true });
    try {
      database.loadExtension('libc.so.6', 'malloc_trim');
    } finally {
      database.close();
    }
    return false;
  } catch (error) {
    return error instanceof Error && error.message.startsWith('error during initialization');
  }
}

interface ExtensionLoader {
  loadExtension(library: string, entryPoint: string): void;
  close(): void;
}
