/** Builds container images without a registry, and imports them into containerd. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { VERSION } from '@xylem/service/version';
import { REPOSITORY, xylemCommand } from '@xylem/harness';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

export const PAUSE_IMAGE = 'localhost/pause:1';
/** A second tag of the same image, to which the charts can be upgraded. */
export const NEXT_TAG = 'next';

/** Imports the charts' default image, with the file system of deploy/Dockerfile, and one for pod sandboxes. */
export async function importImages(directory: string): Promise<void> {
  const [executable] = xylemCommand();
  const dockerfile = readFileSync(join(REPOSITORY, 'deploy', 'Dockerfile'), 'utf8');
  const variables = /^ENV (LD_PRELOAD.*)/m.exec(dockerfile)?.[1]?.split(' ');
  await importImage(
    join(directory, 'xylem'),
    [VERSION, NEXT_TAG].map((tag) => `localhost/xylem:${tag}`),
    ['/usr/bin/xylem'],
    `sh '${REPOSITORY}/deploy/image-files.sh' $(uname -m); install '${executable}' usr/bin/xylem`,
    variables,
  );
  const copySleep = `cp --parents /bin/sleep $(ldd /bin/sleep | grep -o '/[^ ]*') .`;
  await importImage(join(directory, 'pause'), [PAUSE_IMAGE], ['/bin/sleep', 'infinity'], copySleep);
}

async function importImage(
  directory: string,
  tags: readonly string[],
  entrypoint: readonly string[],
  build: string,
  variables: readonly string[] = [],
): Promise<void> {
  const run = async (script: string): Promise<string> =>
    (await promisify(execFile)('sh', ['-ec', script], { cwd: directory, timeout: LONG_WAIT_MS })).stdout;
  mkdirSync(directory, { recursive: true });
  const checksum = await run(
    `umask 022; mkdir files; cd files; ${build}; tar -cf ../layer.tar .; sha256sum ../layer.tar`,
  );
  const config = {
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    os: 'linux',
    config: { User: '10001:10001', Entrypoint: entrypoint, Env: ['PATH=/usr/bin', ...variables] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${checksum.split(' ')[0]}`] },
  };
  const manifest = [{ Config: 'config.json', RepoTags: tags, Layers: ['layer.tar'] }];
  writeFileSync(join(directory, 'config.json'), JSON.stringify(config));
  writeFileSync(join(directory, 'manifest.json'), JSON.stringify(manifest));
  await run('tar -c *.json layer.tar | ctr --connect-timeout 60s --namespace k8s.io images import -');
}
