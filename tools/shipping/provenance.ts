/** Describes what a release contains and how it was built. */
import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';

import { PINNED_NODE } from '../launcher/pinned.mjs';
import type { ImageOptions } from './image.ts';
import { listBundledPackages } from './notices.ts';
import type { ReleaseArtifacts } from './packages.ts';

/** Writes a CycloneDX software bill of materials. `debianFiles` names the packages of the image's libraries. */
export function writeSbom(release: ReleaseArtifacts, debianFiles: readonly string[]): string {
  const packages = listBundledPackages(release.root).map(({ name, version, license }) => ({
    type: 'library',
    name,
    version,
    purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
    licenses: license === undefined ? [] : [{ expression: license }],
  }));
  const runtimes = [...PINNED_NODE.values()].map(({ name, version }) => ({
    type: 'platform',
    name,
    version,
    purl: `pkg:npm/${name}@${version}`,
    cpe: `cpe:2.3:a:nodejs:node.js:${version}:*:*:*:*:*:*:*`,
  }));
  const libraries = debianFiles.map((file) => {
    const [name = '', version = '', architecture = ''] = decodeURIComponent(basename(file, '.deb')).split('_');
    const purl = `pkg:deb/debian/${encodeURIComponent(name)}@${encodeURIComponent(version)}?arch=${architecture}&distro=debian-12`;
    return { type: 'library', name, version, purl };
  });
  // npm may install one version of a package in several places.
  const components = new Map([...packages, ...runtimes, ...libraries].map((component) => [component.purl, component]));
  return writeJson(release, 'sbom.cdx.json', {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    metadata: { component: { type: 'application', name: 'xylem', version: release.version } },
    components: [...components.values()],
  });
}

/** Writes an in-toto statement with the SLSA provenance of `files`. `args` are those of `npm run package`. */
export function writeProvenance(
  release: ReleaseArtifacts,
  files: readonly string[],
  { source, commit }: ImageOptions,
  args: readonly string[],
): string {
  const { GITHUB_SERVER_URL: server, GITHUB_WORKFLOW_REF: workflow, GITHUB_RUN_ID: runId } = process.env;
  return writeJson(release, 'provenance.json', {
    _type: 'https://in-toto.io/Statement/v1',
    subject: files.map((file) => ({ name: basename(file), digest: { sha256: hash('sha256', readFileSync(file)) } })),
    predicateType: 'https://slsa.dev/provenance/v1',
    predicate: {
      buildDefinition: {
        buildType: `${source}/blob/${commit}/tools/package.ts`,
        externalParameters: { args },
        resolvedDependencies: [{ uri: `git+${source}`, digest: { gitCommit: commit } }],
      },
      runDetails:
        workflow === undefined
          ? { builder: { id: `${source}#local` } }
          : { builder: { id: `${server}/${workflow}` }, metadata: { invocationId: `${source}/actions/runs/${runId}` } },
    },
  });
}

function writeJson({ directory }: ReleaseArtifacts, name: string, value: object): string {
  writeFileSync(join(directory, name), `${JSON.stringify(value, undefined, 2)}\n`);
  return join(directory, name);
}
