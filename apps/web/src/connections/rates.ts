import type { access } from '@xylem/wire/access';

export { formatSize } from '@xylem/status/format';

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
