import { GrpcChannel } from '@xylem/grpc';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService, admin } from '@xylem/wire/admin';
import { DOMAIN } from './credentials.ts';
import type { World } from './world.ts';

/** An AdminService client for a registry, by default the test deployment's only one. */
export class Administrator {
  readonly #channel: GrpcChannel;

  private constructor(channel: GrpcChannel) {
    this.#channel = channel;
  }

  static async of(world: World): Promise<Administrator> {
    const tls = await world.credentials.source({ kind: 'user', user: 'admin@r1' });
    const address = `127.0.0.1:${world.registryPort}`;
    return new Administrator(new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` }));
  }

  async revoke(identity: string): Promise<void> {
    await this.#channel.unary(AdminService.revoke, { identity, reason: 'key lost' }, WAIT_MS);
  }

  async setPolicy(yaml: string): Promise<void> {
    const { version } = await this.#channel.unary(
      AdminService.getPolicy,
      admin.GetPolicyRequest.fromPartial({}),
      WAIT_MS,
    );
    const request = admin.SetPolicyRequest.fromPartial({ yaml, expectedVersion: version });
    await this.#channel.unary(AdminService.setPolicy, request, WAIT_MS);
  }

  removeSite(leaf: string): Promise<admin.RemoveSiteResponse> {
    return this.#channel.unary(AdminService.removeSite, { leaf, agent: '', checkOnly: false }, WAIT_MS);
  }

  async addSiteProxyToken(leaf: string): Promise<string> {
    const request = admin.AddTokenRequest.fromPartial({ role: admin.Role.ROLE_PROXY, leaf });
    return (await this.#channel.unary(AdminService.addToken, request, WAIT_MS)).token;
  }

  close(): void {
    this.#channel.close();
  }
}
