import { proveKey } from '../../../protocol/index.ts'
import type { Prover } from '../../connection/client.ts'
import type { Context } from '../../context.ts'
import { keyExists, loadKey } from './store.ts'

/** Proves the caller's key to a daemon over TLS. Undefined if there is no key; the daemon then asks for a token. */
export async function proverOf(context: Context): Promise<Prover | undefined> {
  if (!(await keyExists(context.keyFile))) return undefined
  const key = await loadKey(context)
  return socket => proveKey(key, socket)
}
