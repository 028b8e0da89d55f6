import type { Context } from '../../context.ts'
import { createKey, describeKey } from './store.ts'

export async function keyNew(context: Context): Promise<void> {
  const { key, encrypted } = await createKey(context)
  context.show({ publicKey: key.publicKey, file: context.keyFile, encrypted }, () => key.publicKey)
  context.hint(
    `Written to ${context.keyFile}, ${encrypted ? 'encrypted' : 'not encrypted'}; back it up, because a lost key cannot be recovered.`,
  )
}

export async function keyShow(context: Context): Promise<void> {
  const { publicKey, encrypted } = await describeKey(context)
  context.show({ publicKey, file: context.keyFile, encrypted }, () => publicKey)
}
