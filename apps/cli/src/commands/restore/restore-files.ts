import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import type { Backup } from '@xylem/registry/backup';
import { writeKeyFile } from '@xylem/pki';
import { parseDocument, visit } from 'yaml';
import type { Document } from 'yaml';
import { portOf } from '../../shared/admin/address-usage.ts';
import { PORTS } from '../../shared/server-files/files.ts';
import { loadServer } from '../../shared/server-files/settings.ts';
import type { ServerFiles } from '../../shared/server-files/files.ts';

/**
 * Completes the directory of `xylem server` after its store was restored. Returns lines for the operator.
 *
 * @param rootCertificate PEM of the restored CA.
 */
export function restoreServerFiles(
  files: ServerFiles,
  saved: Backup['server'],
  rootCertificate: string,
  isBesideOriginal: boolean,
): readonly string[] {
  // Move aside an identity from another CA. The server then enrols its root proxy again at the next start.
  const trusted = join(files.proxyIdentity, 'ca.pem');
  if (existsSync(trusted) && !readFileSync(trusted, 'utf8').includes(rootCertificate.trim())) {
    renameSync(files.proxyIdentity, `${files.proxyIdentity}.before-restore-${Date.now()}`);
  }
  const notes = saved === undefined ? [] : restoreConfiguration(files, saved, isBesideOriginal);
  const outcome = loadServer(files);
  return outcome.kind === 'loaded'
    ? notes
    : [...notes, 'fix the configuration before you start:', outcome.text.trimEnd()];
}

function restoreConfiguration(
  files: ServerFiles,
  saved: NonNullable<Backup['server']>,
  isBesideOriginal: boolean,
): readonly string[] {
  const registry = relocated(saved.registry, saved.directory, files.directory);
  const proxy = relocated(saved.rootProxy, saved.directory, files.directory);
  if (!existsSync(files.registry)) {
    // The restored records are in this directory, even if the original server stored them elsewhere.
    registry.set('dataDir', files.directory);
    registry.set('store', registry.createNode({ kind: 'embedded', dataDir: files.directory }));
  }
  const notes = isBesideOriginal && !existsSync(files.registry) ? detachFromPeers(registry, proxy) : [];
  // Write the registry's file last, because its presence marks the directory as initialized.
  return [
    ...notes,
    ...writeUnlessPresent(files.proxy, String(proxy)),
    ...writeUnlessPresent(files.registry, String(registry)),
  ];
}

/** Removes the private addresses of `--private`, at which the copy's clients and root proxy would reach the original. */
function detachFromPeers(registry: Document, proxy: Document): readonly string[] {
  if (!proxy.hasIn(['peer', 'advertise'])) return [];
  const local = (listen: unknown, port: number): string => `127.0.0.1:${portOf(String(listen)) || port}`;
  proxy.set('peer', proxy.createNode({ listen: local(proxy.getIn(['peer', 'listen']), PORTS.peer) }));
  proxy.set('registries', proxy.createNode([local(registry.get('listen'), PORTS.registry)]));
  if (registry.hasIn(['enrol', 'advertise'])) registry.deleteIn(['enrol', 'advertise']);
  return ["left out the original's private address; to add root proxies, run: xylem server --private HOST"];
}

function writeUnlessPresent(file: string, text: string): readonly string[] {
  if (!existsSync(file)) writeKeyFile(file, text);
  if (readFileSync(file, 'utf8') === text) return [];
  writeKeyFile(`${file}.from-backup`, text);
  return [`kept ${file}; the backup's version differs and is in ${file}.from-backup`];
}

/** Rewrites paths under the original directory to point to the new one, preserving comments. */
function relocated(text: string, from: string, to: string): Document {
  const document = parseDocument(removeByteOrderMarks(text));
  visit(document, {
    Scalar(_key, node) {
      const { value } = node;
      if (typeof value === 'string' && `${value}/`.startsWith(`${from}/`)) node.value = to + value.slice(from.length);
    },
  });
  return document;
}
