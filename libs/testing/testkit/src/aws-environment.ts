/**
 * Removes the machine's own AWS variables, and closes the default addresses of STS and instance metadata: a service
 * that would use one fails to start, unless its test names a mock.
 */
export function isolateFromAws(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  for (const name of Object.keys(env)) if (name.startsWith('AWS_')) Reflect.deleteProperty(env, name);
  return Object.assign(env, { AWS_EC2_METADATA_DISABLED: 'true', AWS_ENDPOINT_URL_STS: 'must be set by the test' });
}
