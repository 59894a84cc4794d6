import { parseXml, XmlElement } from '@rgrove/parse-xml';

/** Returns the root element, or undefined if the body is not XML, such as the error page of a load balancer. */
export function parseXmlRoot(body: Buffer): XmlElement | undefined {
  try {
    return parseXml(body.toString()).root ?? undefined;
  } catch {
    return undefined;
  }
}

export function childElements(parent: XmlElement | undefined, name: string): readonly XmlElement[] {
  return (parent?.children ?? []).filter((node) => node instanceof XmlElement).filter((node) => node.name === name);
}

/** Returns the text of the first child with that name, or an empty string. */
export function childText(parent: XmlElement | undefined, name: string): string {
  return childElements(parent, name)[0]?.text ?? '';
}
