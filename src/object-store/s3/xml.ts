import type { XmlElement } from '@rgrove/parse-xml';

/** Returns the root element, or undefined if the body is not XML. */
export async function rootOf(body: Buffer): Promise<XmlElement | undefined> {
  const { parseXml } = await import('@rgrove/parse-xml');
  try {
    return parseXml(body.toString()).root ?? undefined;
  } catch {
    return undefined;
  }
}

export function childrenOf(parent: XmlElement | undefined, name: string): XmlElement[] {
  return parent?.children.filter((child): child is XmlElement => 'children' in child && child.name === name) ?? [];
}

/** The text of the element at a path, or an empty string. */
export function textOf(parent: XmlElement | undefined, ...path: string[]): string {
  return path.reduce<XmlElement | undefined>((element, name) => childrenOf(element, name)[0], parent)?.text ?? '';
}
