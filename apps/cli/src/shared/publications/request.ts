import { sendPublishRequest } from '@xylem/api';
import type { PublishResponse, PublishRequest } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';

export async function requestPublication(
  config: Pick<ClientConfig, 'identityDir'>,
  publication: PublishRequest,
): Promise<PublishResponse> {
  try {
    return await sendPublishRequest(config.identityDir, publication, proxyTo);
  } catch (error) {
    throw toRegistryRequestError(error, Object.keys(publication).length === 0 ? undefined : 'publish ls');
  }
}
