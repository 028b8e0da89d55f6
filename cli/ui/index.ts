// `fleetctl ui`: serves the web page on loopback, forwards its reads to the selected daemon, and runs commands for its
// buttons. The key stays in this process.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { TOKEN_PARAMETER } from '../../protocol/api/page-actions.ts'
import { FleetError, toFleetError } from '../../protocol/errors.ts'
import { clientFor } from '../connection/contexts/failover.ts'
import { type Context, REQUEST_TIMEOUT_MS } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { describeKey, keyExists, lendKey, loadKey, proverOf } from '../trust/keys/store.ts'
import { createActions } from './actions.ts'
import { openBrowser } from './browser.ts'
import { reconnecting } from './connection.ts'
import { serve } from './server.ts'

interface Options {
  readonly port?: number
  readonly open: boolean
  readonly readOnly?: true
}

export async function ui(command: Context, { port = 0, open, readOnly }: Options): Promise<void> {
  const { selection, terminal, signal } = command
  const refusal = readOnly ? 'fleetctl ui was started with --read-only' : await unlock(command)
  // Any prompt of ssh, and any mistake in the address, comes before the link.
  const { name } = await command.client.call('GET /v1/info')
  // Ctrl-C fails every request in flight, which is no news.
  const warn = (text: string): void => printWarnings(command, signal.aborted ? [] : [plain(text)])
  const { env } = terminal
  const init = { env, warn, signal, prover: () => proverOf(command), timeout: REQUEST_TIMEOUT_MS, ssh: { env } }
  await using client = reconnecting(command.client, () => clientFor(selection, init), warn)
  const context = { ...command, client }
  if (refusal === undefined) lendKey(command, context)
  const token = randomBytes(32).toString('base64url')
  const directory = join(import.meta.dirname, 'page')
  await using server = await serve({ port, token, directory, client, actions: createActions(context, refusal) })
  const url = `http://127.0.0.1:${server.port}/#${TOKEN_PARAMETER}=${token}`
  if (command.json) command.emit({ url, readOnly: refusal !== undefined })
  else command.print(url)
  if (refusal !== undefined && !readOnly) warn(`the page is read-only: ${refusal}`)
  const power = refusal === undefined ? 'act with your key' : 'see what you can'
  command.hint(`Showing the fleet through ${plain(name)}. Anyone on this computer with the link can ${power}.`)
  command.hint('Press Ctrl-C to stop.')
  await using _ = open ? await openBrowser(url, env, warn) : undefined
  if (!signal.aborted) await once(signal, 'abort')
}

/** Asks for the key's passphrase now, while the user is at the terminal. Returns why there is no key to sign with. */
async function unlock(context: Context): Promise<string | undefined> {
  const { keyFile, options, terminal } = context
  const isChosen = options.key !== undefined || Boolean(terminal.env.FLEETCTL_KEY)
  if (!isChosen && !(await keyExists(keyFile))) return `there is no key at ${keyFile}; name one with --key`
  const { encrypted } = await describeKey(context)
  await loadKey(context).catch((thrown: unknown) => {
    if (!encrypted) throw thrown
    const { code, message } = toFleetError(thrown)
    throw new FleetError(code, `${message}; to do without the key, use --read-only`, { cause: thrown })
  })
  return undefined
}
