import { sendPublishRequest } from '@xylem/api';
import type { PublishResponse, PublishRequest } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';
import { isKeyFieldUnknown, isUnknownToRelease05, isUnknownToRelease06 } from '@xylem/client/compat/publish-request';

export async function requestPublication(config: ClientConfig, publication: PublishRequest): Promise<PublishResponse> {
  try {
    return await sendPublishRequest(config.identityDir, publication, proxyTo);
  } catch (error) {
    if (isUnknownToRelease06(publication, error))
      throw new CommandError(
        STATUS.protocol,
        'the registry is too old for --source, --certificate and --public; upgrade it',
      );
    if (isUnknownToRelease05(publication, error))
      throw new CommandError(
        STATUS.protocol,
        'the registry is too old for app keys, --path and --passthrough; upgrade it',
      );
    if ('key' in publication && publication.key !== undefined && isKeyFieldUnknown(error))
      throw new CommandError(STATUS.protocol, 'the registry is too old for keys; upgrade it');
    throw toRegistryRequestError(error, Object.keys(publication).length === 0 ? undefined : 'publish ls');
  }
}
