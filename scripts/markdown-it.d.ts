/** The parts of markdown-it that the scripts use. The package has no declarations. */
declare module 'markdown-it' {
  interface Token {
    readonly type: string;
    readonly tag: string;
    readonly content: string;
    readonly children: readonly Token[] | null;
    attrGet(name: string): string | null;
  }

  // biome-ignore lint/style/noDefaultExport: this is how the package exports it
  export default class MarkdownIt {
    constructor(options?: { readonly html: boolean });
    parse(text: string, environment: object): Token[];
    render(text: string): string;
    renderInline(text: string): string;
  }
}
