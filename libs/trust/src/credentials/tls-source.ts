import { realpathSync } from 'node:fs';
import { KeyFileError, readCertificateFile, readKeyFile } from './key-file.ts';
import { readStable, verifiedMaterial } from './tls-material.ts';
import type { TlsFiles, TlsMaterial, VerifiedMaterial } from './tls-material.ts';

/** Credentials that may be renewed while in use. Same shape as the type that @xylem/grpc takes. */
export interface TlsSource {
  current(): TlsMaterial;
  /** Calls back after each renewal; returns the way to stop. */
  onChange(listener: (material: TlsMaterial) => void): () => void;
}

export interface FileTlsOptions {
  /** Told once per new kind of trouble; the last good material stays in use meanwhile. Default: ignored. */
  readonly onProblem?: (problem: KeyFileError) => void;
}

export interface FileTlsSource extends TlsSource {
  /** End of validity of the certificate in use, milliseconds since 1970. */
  notAfterMs(): number;
  /** Looks at the files now. Returns true when new material is in use. */
  reload(): boolean;
  /** Looks no more. Idempotent. */
  close(): void;
}

/** Whoever has logged in again does not wait for long, and a look takes less than a millisecond. */
const LOOK_INTERVAL_MS = 2_000;

/** Material that only changes when `replace` is called. */
export function memoryTlsSource(material: TlsMaterial): TlsSource & { replace(material: TlsMaterial): void } {
  let current = verifiedMaterial(material, { ca: 'ca', cert: 'cert', key: 'key' }).material;
  const listeners = new Set<(material: TlsMaterial) => void>();
  return {
    current: () => current,
    onChange: (listener) => subscribe(listeners, listener),
    replace(next) {
      current = verifiedMaterial(next, { ca: 'ca', cert: 'cert', key: 'key' }).material;
      for (const listener of [...listeners]) listener(current);
    },
  };
}

/**
 * Material kept in three PEM files, taken up again when they change. The switch is atomic: as long as certificate and
 * key do not belong together, or a file is broken, the last good material stays. Throws a KeyFileError at once when the
 * files are unusable at the start.
 */
export function fileTlsSource(files: TlsFiles, options: FileTlsOptions = {}): FileTlsSource {
  let loaded = load(files);
  let lastProblem = '';
  const listeners = new Set<(material: TlsMaterial) => void>();

  const reload = (): boolean => {
    let next: VerifiedMaterial;
    try {
      next = load(files);
    } catch (error) {
      if (!(error instanceof KeyFileError)) throw error;
      if (error.message !== lastProblem) options.onProblem?.(error);
      lastProblem = error.message;
      return false;
    }
    lastProblem = '';
    if (sameMaterial(next.material, loaded.material)) return false;
    loaded = next;
    for (const listener of [...listeners]) listener(next.material);
    return true;
  };
  const looking = setInterval(reload, LOOK_INTERVAL_MS).unref();

  return {
    current: () => loaded.material,
    notAfterMs: () => loaded.notAfterMs,
    onChange: (listener) => subscribe(listeners, listener),
    reload,
    close() {
      clearInterval(looking);
    },
  };
}

/** An identity folder switches its three files at once, by a link: they are read again when that happened meanwhile. */
function load(files: TlsFiles): VerifiedMaterial {
  return readStable(
    () => [files.ca, files.cert, files.key].map(realPath).join('\n'),
    () => {
      const ca = readCertificateFile(files.ca);
      const cert = readCertificateFile(files.cert);
      return verifiedMaterial({ ca, cert, key: readKeyFile(files.key) }, files);
    },
  );
}

function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return '';
  }
}

function sameMaterial(a: TlsMaterial, b: TlsMaterial): boolean {
  return a.ca === b.ca && a.cert === b.cert && a.key === b.key;
}

function subscribe<T>(listeners: Set<(value: T) => void>, listener: (value: T) => void): () => void {
  // A wrapper of its own, so that one function subscribed twice is called twice and stopped separately.
  const entry = (value: T): void => listener(value);
  listeners.add(entry);
  return () => void listeners.delete(entry);
}
