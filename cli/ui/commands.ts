import { InvalidArgumentError } from 'commander'
import type { Spec } from '../spec.ts'

function port(text: string): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text)
  throw new InvalidArgumentError('expected a port number from 1 to 65535, or 0 for any free port')
}

export const UI: readonly Spec[] = [
  {
    usage: 'ui',
    summary: 'Open the web page, with buttons that sign with your key',
    flags: [
      { flags: '--port <port>', help: 'listen on this port of 127.0.0.1 (default: any free port)', parse: port },
      { flags: '--no-open', help: 'only print the link, without opening a browser (env BROWSER names the browser)' },
      { flags: '--read-only', help: 'offer no buttons' },
    ],
    example: `fleetctl ui --context production
    prints a secret link and opens it; the page works until you press Ctrl-C`,
    load: async () => (await import('./index.ts')).ui,
  },
]
