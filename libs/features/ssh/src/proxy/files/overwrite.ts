/** Gives an existing file new content, so that its name leads to a whole file even if the connection is lost. */
import { posix } from 'node:path';
import { succeeds, unlessMissing, WRITE } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';

interface Replacement {
  readonly destination: string;
  /** The file that holds the new content. It may be gone afterwards. */
  readonly part: string;
  readonly bytes: number;
}

const [OWNER, GROUP, OTHERS] = [0o700, 0o070, 0o007];
export const PERMISSIONS = OWNER | GROUP | OTHERS;
const OWNER_READS = 0o400;

/**
 * If the server cannot copy, the data has to pass through this process. The new file then stands in under the name,
 * while the old inode is written under a hidden name. A repeated upload finds that name, and continues with it.
 *
 * @param handle The destination, open for writing.
 * @returns False, with the old file unchanged, if only a write that an interruption would leave unfinished is possible.
 */
export async function overwrite(files: RemoteFiles, handle: Buffer, replacement: Replacement): Promise<boolean> {
  const { part, bytes } = replacement;
  if (await files.copyOnNode(handle, part, bytes)) return true;
  const destination = await files.realpath(replacement.destination);
  const original = posix.join(posix.dirname(destination), `${posix.basename(part)}.old`);
  const isRepeated = (await unlessMissing(files.lstat(original)))?.isFile() === true;
  const isLinked = isRepeated || (await succeeds(files.hardLink(destination, original)));
  const { uid, gid, mode } = await files.stat(isLinked ? original : destination);
  const hasOwner = await succeeds(files.setAttributes(part, { uid, gid }));
  // On a file system without hard links, such as FAT, the new file stays for good.
  await succeeds(files.setAttributes(part, { mode: isLinked ? toStandInMode(mode) : mode & PERMISSIONS }));
  const isInPlace = (isLinked || hasOwner) && (await succeeds(files.renameOver(part, destination)));
  if (!isLinked) return isInPlace;
  if (isInPlace) {
    await copyThroughProxy(files, destination, original, bytes);
    await files.renameOver(original, destination);
  } else await files.unlink(original);
  return isInPlace;
}

/** The group gets no more than others do, because the group's bits of a file with an ACL are only its mask. */
function toStandInMode(mode: number): number {
  return (mode & (OWNER | OTHERS)) | (mode & GROUP & ((mode & OTHERS) << 3)) | OWNER_READS;
}

async function copyThroughProxy(files: RemoteFiles, from: string, to: string, bytes: number): Promise<void> {
  const handle = await files.openHandle(to, WRITE);
  try {
    await files.write(handle, 0, files.read(from, 0, bytes));
    await files.truncate(handle, bytes);
  } catch (error) {
    files.release(handle);
    throw error;
  }
  await files.closeHandle(handle);
}
