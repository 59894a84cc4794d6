import { EVENT } from '@xylem/service';
import { JoinedDeployment } from './joined-deployment.ts';
import type { XylemResult } from './joined-deployment.ts';

export interface LabelledSites {
  readonly deployment: JoinedDeployment;
  /** Address of the root proxy, as host:port. */
  readonly root: string;
  /** Runs a `xylem` command as the user `tester`. */
  run(...args: readonly string[]): Promise<XylemResult>;
}

/**
 * Starts sites that join with the given labels. Each has the nodes `echo` and `shell`, and reports `env=prod` about
 * itself.
 *
 * @param sshAddress The SSH server behind `shell`. By default, that node is another echo server.
 */
export async function startLabelledSites(
  policy: string,
  sites: Readonly<Record<string, readonly string[]>>,
  sshAddress?: string,
): Promise<LabelledSites> {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy, isAudited: true });
  try {
    await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    const nodes = [{ name: 'shell', port: 22, address: sshAddress ?? deployment.echoAddress }];
    const { recorder } = deployment;
    await Promise.all(
      Object.entries(sites).map(async ([leaf, labels]) => {
        const token = await deployment.token('--site', leaf, ...labels.flatMap((label) => ['--label', label]));
        await deployment.joinAgent(leaf, 'a1', root, token);
        await deployment.startAgent(leaf, 'a1', root, { nodes, keys: { labels: { env: 'prod' } } });
        await recorder.until('a tunnel', () => recorder.events(EVENT.claimRecorded, `${leaf}/a1`)[0], 120_000);
      }),
    );
    const login = ['--identity-dir', deployment.userDir, '--root', root];
    return { deployment, root, run: (...args) => deployment.xylem([...login, ...args]) };
  } catch (error) {
    await deployment.close();
    throw error;
  }
}
