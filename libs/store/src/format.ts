/**
 * Format of the records that this release reads and writes. Raise it only for a change that older registries would
 * misread.
 */
export const STORE_FORMAT = 2;

/**
 * Holds the store's format as a decimal number. The key is outside both ranges that registries watch, so a registry
 * that predates it is unaffected, and inside the range that moves from the embedded store to etcd. Stores of formats 1
 * and 2 may lack it.
 */
export const FORMAT_KEY = '/xylem/authority/format';

/** The store has a format that this release must not touch. The message is one line and names the remedy. */
export class StoreFormatError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'StoreFormatError';
  }
}

/**
 * Returns the format in a stamp, or undefined for an unstamped store. Throws a StoreFormatError for a newer or
 * unreadable stamp.
 *
 * @param stamp Value of `FORMAT_KEY`.
 * @param storeName File or endpoints, for the message.
 */
export function checkStoreFormat(stamp: string | undefined, storeName: string): number | undefined {
  if (stamp === undefined) return undefined;
  if (!/^[1-9][0-9]{0,8}$/.test(stamp)) {
    throw new StoreFormatError(
      `store ${storeName} has an invalid format stamp ${JSON.stringify(stamp.slice(0, 40))} in ${FORMAT_KEY} and was not changed; ` +
        'run the Xylem release that wrote it, or restore a backup',
    );
  }
  const format = Number(stamp);
  if (format > STORE_FORMAT) {
    throw new StoreFormatError(
      `store ${storeName} has format ${format}, but this release of Xylem supports formats up to ${STORE_FORMAT}; ` +
        'the store was not changed; upgrade Xylem, or restore a backup made before the store was upgraded',
    );
  }
  return format;
}
