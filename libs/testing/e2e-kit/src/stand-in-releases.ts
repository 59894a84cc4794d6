/**
 * Release files that are cheap to build. Each holds a copy of bash, which a root proxy accepts as an executable and which
 * knows `--version`. Run as `<build> leaf-agent ...`, it reads the script `leaf-agent` from the working directory, which
 * acts by version.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { ownExecutablePlatform } from '@xylem/service/executables';

export const STAND_IN_VERSIONS = { good: '90.0.0', crashing: '91.0.0', hanging: '92.0.0', unstable: '93.0.0' } as const;

/** Makes the agent's sources report the version of the release. The unstable one dies 5 s after its trial has ended. */
const VERSION_HOOK = `import { registerHooks } from 'node:module';
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
const [, version] = /xylem-([\\d.]+)-\\w+$/.exec(process.env.STAND_IN);
const isKept = () => JSON.parse(readFileSync(dirname(process.env.STAND_IN) + '/state.json')).trial === undefined;
if (version === '${STAND_IN_VERSIONS.unstable}')
  setInterval(() => isKept() && setTimeout(() => process.kill(process.pid, 'SIGKILL'), 5_000), 100);
registerHooks({
  load: (url, context, next) =>
    url.endsWith('/service/src/version.ts')
      ? { format: 'module', source: "export const VERSION = '" + version + "';", shortCircuit: true }
      : next(url, context),
});
`;

/**
 * Writes the release files to `<directory>/downloads`, and the script to `<directory>/leaf-agent`.
 *
 * @param paths Where the agent finds Node.js, the repository and `directory`.
 */
export function writeStandInReleases(
  directory: string,
  paths: { readonly node: string; readonly repository: string; readonly directory: string },
): void {
  const downloads = join(directory, 'downloads');
  mkdirSync(downloads);
  for (const version of Object.values(STAND_IN_VERSIONS)) {
    const executable = Buffer.concat([readFileSync('/bin/bash'), Buffer.from(version)]);
    // Without compression, the file spans several chunks of a download.
    writeFileSync(
      join(downloads, `xylem-${version}-${ownExecutablePlatform()}.gz`),
      gzipSync(executable, { level: 0 }),
    );
  }
  writeFileSync(join(directory, 'version-hook.mjs'), VERSION_HOOK);
  const script = `export STAND_IN=$(readlink /proc/$$/exe)
case $STAND_IN in
  *xylem-${STAND_IN_VERSIONS.crashing}-*) exit 2 ;;
  *xylem-${STAND_IN_VERSIONS.hanging}-*) trap '' TERM; exec sleep 600 ;;
esac
exec '${paths.node}' --import '${paths.directory}/version-hook.mjs' '${paths.repository}/apps/cli/bin/xylem.js' leaf-agent "$@"
`;
  writeFileSync(join(directory, 'leaf-agent'), script);
}
