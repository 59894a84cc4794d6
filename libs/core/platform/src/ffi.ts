import type * as ffi from 'node:ffi';

/** Keeps the libraries from being collected, and so unloaded. */
const libraries: ffi.DynamicLibrary[] = [];

/**
 * Returns functions of a system library, or of the C library if `library` is null. `node:ffi` is experimental and some
 * builds of Node lack it, so the result may be undefined, and the caller needs another way.
 */
export function loadSystemFunctions<const Definitions extends ffi.FunctionDefinitions>(
  library: string | null,
  definitions: Definitions,
): ffi.DynamicLibraryResult<Definitions>['functions'] | undefined {
  const emitWarning: unknown = Reflect.get(process, 'emitWarning');
  try {
    // Loading the module would tell every user that it is experimental.
    Reflect.set(process, 'emitWarning', () => undefined);
    const { lib, functions } = process.getBuiltinModule('node:ffi').dlopen(library, definitions);
    libraries.push(lib);
    return functions;
  } catch {
    return undefined;
  } finally {
    Reflect.set(process, 'emitWarning', emitWarning);
  }
}
