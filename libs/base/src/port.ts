/**
 * Ports, one number each, so that a list, a rule and a signature name TCP and UDP alike: TCP port 53 is 53, and UDP port 53 is 65,536 + 53.
 * People write 53 and 53/udp.
 */
const UDP = 65_536;
const PORT = /^([1-9][0-9]{0,4})(\/udp)?$/;

export function isPort(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value < 2 * UDP && value !== UDP;
}

export function isUdp(port: number): boolean {
  return port > UDP;
}

/** The UDP port with this number. */
export function udpPort(number: number): number {
  return UDP + number;
}

/** As the network has it, without the protocol. */
export function numberOf(port: number): number {
  return port % UDP;
}

/** undefined when the text is no port. */
export function parsePort(text: string): number | undefined {
  const [, digits, udp] = PORT.exec(text) ?? [];
  const number = Number(digits);
  if (!(number < UDP)) return undefined;
  return udp === undefined ? number : udpPort(number);
}

/** As people read it: 53 or `53/udp`. */
export function portName(port: number): number | string {
  return isUdp(port) ? `${numberOf(port)}/udp` : port;
}
