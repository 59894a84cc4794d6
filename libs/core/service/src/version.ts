/** The release version, which must match package.json. This module has no imports so that `xylem --version` is fast. */
export const VERSION = '0.9.0';
