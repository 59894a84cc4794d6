import type { access } from '@xylem/wire/access';

export type LiveConnection = access.LiveConnection;

/** Bytes per second since the previous sample, by connection ID. */
export type Rates = ReadonlyMap<string, number>;

const MS_PER_SECOND = 1_000;

/** Computes rates from two samples. New connections have no rate yet. */
export function computeRates(now: readonly LiveConnection[], before: readonly LiveConnection[]): Rates {
  const earlier = new Map(before.map((connection) => [connection.id, connection]));
  return new Map(
    now.flatMap((connection) => {
      const past = earlier.get(connection.id);
      const passedMs = past === undefined ? 0 : Number(connection.ageMs - past.ageMs);
      if (past === undefined || passedMs <= 0) return [];
      const bytes = connection.upBytes + connection.downBytes - past.upBytes - past.downBytes;
      return [[connection.id, (Number(bytes) * MS_PER_SECOND) / passedMs]];
    }),
  );
}

const UNITS = ['B', 'kB', 'MB', 'GB', 'TB'];

/** Formats a byte count, such as `4.2 MB`. */
export function formatSize(bytes: number): string {
  const unit = Math.min(UNITS.length - 1, Math.max(0, Math.floor(Math.log10(Math.max(1, bytes)) / 3)));
  const value = bytes / 1_000 ** unit;
  return `${value < 10 && unit > 0 ? value.toFixed(1) : Math.round(value)} ${UNITS[unit] ?? ''}`;
}
