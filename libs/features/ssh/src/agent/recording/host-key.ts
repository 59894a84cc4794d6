import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { join } from 'node:path';
import { createKeyFile } from '@xylem/pki';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';

/**
 * Returns the host key of the agent's own SSH server. The agent attests the key on every dial, so any key works. It is
 * stored only because clients mention each change, and a new key therefore stands in if the file cannot be used.
 */
export function loadRecordingHostKey(identityDirectory: string): KeyObject {
  const file = join(identityDirectory, 'recording-host-key');
  const { privateKey: generated } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  try {
    if (isMissingFile(file)) createKeyFile(file, generated.export({ type: 'pkcs8', format: 'pem' }).toString());
    const privateKey = createPrivateKey(readTextFile(file));
    return privateKey.asymmetricKeyDetails?.namedCurve === 'prime256v1' ? privateKey : generated;
  } catch {
    return generated;
  }
}
