#!/usr/bin/env node
/**
 * The `xylem` command of the repository's own package. After an installation from a git URL it runs the program that
 * git-prepare.mjs built. In a checkout it runs the sources.
 */
import { existsSync } from 'node:fs';

const SOURCES = new URL('../../apps/cli/bin/xylem.js', import.meta.url);
const BUILT = new URL('../../dist/npm/xylem.js', import.meta.url);

const program = [SOURCES, BUILT].find((file) => existsSync(file));
if (program === undefined) {
  const remedy = 'install it again with --ignore-scripts=false';
  console.error(`xylem: this installation was not built because npm ran no scripts; ${remedy}`);
  process.exitCode = 1;
} else {
  await import(program.href);
}
