/** The released executables: their platforms and file names, a catalog of those on disk, and their install scripts. */
export { ExecutableCatalog, selectExecutables } from './catalog.ts';
export type { CatalogEntry } from './catalog.ts';
export { renderInstallScripts } from './install-scripts.ts';
export { EXECUTABLE_PLATFORMS, LIBATOMIC_REMEDY, ownExecutablePlatform, releaseFileName } from './platforms.ts';
export type { ExecutablePlatform } from './platforms.ts';
