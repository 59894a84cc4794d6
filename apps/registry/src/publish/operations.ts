import { handleUnary } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { RegistryService } from '@xylem/wire/registry';
import type { AppPinStore } from './app-pins.ts';
import { toStatusError } from '../errors.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';

/** Handles PinAppCertificate, which a root proxy calls when it first connects to an HTTPS app. */
export function appPinMethod(pins: AppPinStore, authorizer: RegistryAuthorizer): MethodBinding {
  return handleUnary(RegistryService.pinAppCertificate, async (request, { peer }) => {
    const proxy = authorizer.proxy('/xylem.registry.v1.RegistryService/PinAppCertificate', peer);
    try {
      return { fingerprint: await pins.pin(request, proxy) };
    } catch (error) {
      throw toStatusError(error);
    }
  });
}
