/** Returns a short device description, such as `Chrome on Linux`. */
export function deviceName(): string {
  const { userAgent } = navigator;
  const browser = /Edg|Firefox|Chrome|Safari/.exec(userAgent)?.[0].replace('Edg', 'Edge') ?? 'A browser';
  const system = /Android|iPhone|iPad|Windows|Mac|Linux/.exec(userAgent)?.[0] ?? 'some device';
  return `${browser} on ${system}`;
}
