/** Keeps the SSH server's trust in step with the agent's nodes. Only nodes on the command line gain trust. */
import { existsSync } from 'node:fs';
import { errorMessage } from '@xylem/base';
import { requestSshCertificate } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { withDirectoryOwnership } from '@xylem/client/host/service-directory';
import type { NodeChange } from '@xylem/client/host/node-access';
import type { Note } from '@xylem/client/terminal/terminal';
import { SSHD_CONFIG, findLocalSshNodes } from './server.ts';
import { readTrustedAuthorities, trustAuthorities, parseTrustedNode } from './trust.ts';

/**
 * If the agent joined with `--ssh`, updates the local SSH server to trust the CA keys of exactly the nodes that now
 * point to that server.
 */
export async function updateSshTrust({ directory, leaf, before, after, added }: NodeChange, note: Note): Promise<void> {
  const wanted = findLocalSshNodes(added, leaf);
  const remaining = findLocalSshNodes(after, leaf);
  const former = findLocalSshNodes(before, leaf);
  const dropped = former.filter((node) => !remaining.includes(node));
  if (wanted.length === 0 && dropped.length === 0) return;
  const canEdit = process.getuid?.() === 0 && existsSync(SSHD_CONFIG);
  const trust = canEdit ? readTrustedAuthorities(SSHD_CONFIG) : undefined;
  const unmarked = trust?.unmarked.filter((line) => former.includes(parseTrustedNode(line) ?? '')) ?? [];
  const current = trust?.blocks.get(directory) ?? (unmarked.length > 0 ? unmarked : undefined);
  if (current === undefined) {
    for (const node of wanted) note(`to allow SSH access with Xylem logins: xylem ssh-authority ${node}\n`);
    return;
  }
  const answers = await fetchAuthorities(directory, wanted);
  const kept = current.filter((line) => ![...dropped, ...wanted].includes(parseTrustedNode(line) ?? ''));
  const { keysFile } = await trustAuthorities(SSHD_CONFIG, {
    owner: directory,
    lines: [...kept, ...answers],
    formerNodes: dropped,
  });
  for (const node of wanted) note(`the SSH server accepts Xylem logins for ${node} (${keysFile})\n`);
  for (const node of dropped) note(`the SSH server no longer accepts Xylem logins for ${node} (${keysFile})\n`);
}

async function fetchAuthorities(directory: string, nodes: readonly string[]): Promise<readonly string[]> {
  if (nodes.length === 0) return [];
  try {
    const answers = await withDirectoryOwnership(directory, () =>
      Promise.all(nodes.map((node) => requestSshCertificate(directory, `${node}:22`, proxyTo))),
    );
    return answers.flatMap(({ authorities }) => authorities);
  } catch (error) {
    const problem = `cannot fetch the SSH CA keys of ${nodes.join(', ')}: ${errorMessage(error)}`;
    throw new Error(`${problem}; nothing was changed; try again when the root cluster is reachable`, { cause: error });
  }
}
