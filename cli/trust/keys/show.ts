import type { Context } from '../../context.ts'
import { describeKey } from './store.ts'

export async function run(context: Context): Promise<undefined> {
  const { publicKey, encrypted } = await describeKey(context)
  context.show({ publicKey, file: context.keyFile, encrypted }, () => publicKey)
  return
}
