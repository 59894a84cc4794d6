/**
 * Builds a release's container image and the charts that use it. The image holds the release's own executables, and
 * nothing runs inside it, so no container engine is needed. See https://github.com/opencontainers/image-spec.
 */
import { hash } from 'node:crypto';
import { cpSync, globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';

import { executableFileName } from './executable.ts';
import { ARCHITECTURES, type ReleaseArtifacts } from './packages.ts';
import { run } from './run.ts';

export type LinuxPlatform = keyof typeof ARCHITECTURES;

export interface ImageOptions {
  /** The name under which the image will be published, without a tag. */
  readonly name: string;
  /** The URL of the git repository. */
  readonly source: string;
  readonly commit: string;
  readonly platforms: readonly LinuxPlatform[];
  /** A temporary directory. `fetchLibraries` puts a Debian tree for each platform in it. */
  readonly scratch: string;
}

const TAR = 'tar --create --format=gnu --sort=name --numeric-owner --mtime=@$SOURCE_DATE_EPOCH';
const TAR_AS_ROOT = `${TAR} --owner=0 --group=0 --mode=a=rX,u+w`;
/** Uses this machine's settings and keys for apt, with separate state. */
const FETCH_LIBRARIES = `
mkdir -p apt/lists/partial apt/none
echo 'deb http://deb.debian.org/debian bookworm main
deb http://deb.debian.org/debian-security bookworm-security main' >apt/sources.list
for command in 'update --error-on=any' 'download libatomic1 libc6 libgcc-s1 libstdc++6 libjemalloc2 gcc-12-base base-files'; do
  apt-get -q -o APT::Architecture=$1 -o APT::Architectures=$1 -o Dir::State="$PWD/apt" -o Dir::Cache="$PWD/apt" \\
    -o Dir::State::status=/dev/null -o Dir::Etc::SourceList="$PWD/apt/sources.list" \\
    -o Dir::Etc::SourceParts="$PWD/apt/none" -o Acquire::Languages=none $command
done
for package in *.deb; do dpkg-deb --extract "$package" .; done`;

/** Requires a registry host, because a name without one would be looked up on Docker Hub. */
export function parseImageName(text: string): string {
  // GitHub allows capital letters in a repository's name, and image registries do not.
  const name = text.toLowerCase();
  if (!/^[a-z\d-]+(?=[.:])[a-z\d.-]*(?::\d+)?(?:\/[a-z\d]+(?:(?:\.|__?|-+)[a-z\d]+)*)+$/.test(name))
    throw new Error(
      `Invalid image name ${JSON.stringify(text)}; give a registry and a path without a tag, such as registry.example.com/xylem.`,
    );
  return name;
}

/** Downloads and unpacks the image's libraries, and returns the file names of their Debian packages. */
export function fetchLibraries({ platforms, scratch }: ImageOptions): readonly string[] {
  return platforms.flatMap((platform) => {
    const tree = join(scratch, platform);
    mkdirSync(tree);
    run(['sh', '-ec', FETCH_LIBRARIES, 'sh', ARCHITECTURES[platform].deb], 'dash', tree);
    return globSync('lib*.deb', { cwd: tree }).sort();
  });
}

/** Writes the image as an OCI archive, and a file with its name and digest. Returns their paths. */
export function makeImage(release: ReleaseArtifacts, options: ImageOptions): readonly string[] {
  const { version, directory } = release;
  const layout = join(options.scratch, 'layout');
  mkdirSync(join(layout, 'blobs/sha256'), { recursive: true });
  const addBlob = (type: string, bytes: Buffer): { mediaType: string; digest: string; size: number } => {
    const digest = hash('sha256', bytes);
    writeFileSync(join(layout, 'blobs/sha256', digest), bytes);
    return { mediaType: `application/vnd.oci.image.${type}`, digest: `sha256:${digest}`, size: bytes.length };
  };
  const addJson = (kind: string, value: object): ReturnType<typeof addBlob> => {
    const header =
      kind === 'config' ? {} : { schemaVersion: 2, mediaType: `application/vnd.oci.image.${kind}.v1+json` };
    return addBlob(`${kind}.v1+json`, Buffer.from(JSON.stringify({ ...header, ...value })));
  };
  const annotations = {
    'org.opencontainers.image.source': options.source,
    'org.opencontainers.image.revision': options.commit,
    'org.opencontainers.image.version': version,
  };
  const settings = { ...readImageSettings(release.root), Labels: annotations };
  const manifests = options.platforms.map((name) => {
    const layer = makeLayer(release, name, join(options.scratch, name));
    const platform = { architecture: ARCHITECTURES[name].deb, os: 'linux' };
    const rootfs = { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] };
    const config = addJson('config', { ...platform, config: settings, rootfs });
    return { ...addJson('manifest', { config, layers: [addBlob('layer.v1.tar+gzip', gzipSync(layer))] }), platform };
  });
  const index = addJson('index', { manifests, annotations });
  writeFileSync(join(layout, 'index.json'), JSON.stringify({ schemaVersion: 2, manifests: [index] }));
  writeFileSync(join(layout, 'oci-layout'), JSON.stringify({ imageLayoutVersion: '1.0.0' }));
  const [archive, reference] = [join(directory, `xylem-image-${version}.tar`), join(directory, 'image.txt')];
  run(['sh', '-ec', `${TAR_AS_ROOT} --file "$0" *`, archive], 'dash', layout);
  writeFileSync(reference, `${options.name}:${version}@${index.digest}\n`);
  return [archive, reference];
}

function makeLayer({ root, directory }: ReleaseArtifacts, platform: LinuxPlatform, tree: string): Buffer {
  const script = `mkdir image; cd image; sh "$0" "$1" ..; install "$2" usr/bin/xylem; ${TAR} --file ../layer.tar *`;
  const args = [
    join(root, 'deploy/image-files.sh'),
    ARCHITECTURES[platform].rpm,
    join(directory, executableFileName(platform)),
  ];
  run(['fakeroot', 'sh', '-ec', script, ...args], 'fakeroot', tree);
  return readFileSync(join(tree, 'layer.tar'));
}

function readImageSettings(root: string): object {
  const dockerfile = readFileSync(join(root, 'deploy/Dockerfile'), 'utf8');
  const [, variables, user, entrypoint] =
    / AS xylem\n(?:.+\n)*ENV (.+)\nUSER (.+)\nENTRYPOINT (.+)/.exec(dockerfile) ?? [];
  if (variables === undefined || entrypoint === undefined)
    throw new Error('The stage xylem of deploy/Dockerfile must end with ENV, USER and ENTRYPOINT.');
  return { Env: ['PATH=/usr/bin', ...variables.split(' ')], User: user, Entrypoint: JSON.parse(entrypoint) as unknown };
}

/** Packages the charts with the release's image as their default, and returns their paths. */
export function makeCharts(
  { root, version, directory }: ReleaseArtifacts,
  { name, scratch }: ImageOptions,
): readonly string[] {
  const charts = join(scratch, 'charts');
  cpSync(join(root, 'deploy/charts'), charts, { recursive: true, dereference: true });
  return readdirSync(charts).map((chart) => {
    const values = join(charts, chart, 'values.yaml');
    writeFileSync(values, readFileSync(values, 'utf8').replace(/^( {2}repository:) .*/m, `$1 ${name}`));
    // Helm's usual file name is that of the npm package.
    const file = join(directory, `${chart}-chart-${version}.tgz`);
    run(['sh', '-ec', `${TAR_AS_ROOT} --gzip --file "$0" "$1"`, file, chart], 'dash', charts);
    return file;
  });
}
