import type { WebAsset } from './build.ts';

export type { WebAsset };
export { chooseDocument } from './documents.ts';
export type { DownloadOffer } from './install/messages.ts';

/** Injected by the bundler: the path, type and gzipped Base64 content of each file. Undefined when running from source. */
declare const XYLEM_PAGE: string | undefined;

let files: Promise<ReadonlyMap<string, WebAsset>> | undefined;

/** Returns the web UI's static files by path. In a checkout they are built on first use. */
export function loadWebAssets(): Promise<ReadonlyMap<string, WebAsset>> {
  files ??= load();
  return files;
}

async function load(): Promise<ReadonlyMap<string, WebAsset>> {
  if (typeof XYLEM_PAGE === 'undefined') return (await import('./build.ts')).buildWebAssets();
  const built = JSON.parse(XYLEM_PAGE) as readonly (readonly [path: string, type: string, content: string])[];
  return new Map(built.map(([path, type, content]) => [path, { type, gzipped: Buffer.from(content, 'base64') }]));
}
