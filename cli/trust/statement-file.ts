import { writeFile } from 'node:fs/promises'
import {
  decodeText,
  FleetError,
  type FleetId,
  NeedsUpgradeError,
  open,
  type Statement,
  type StatementKind,
  toDocument,
} from '../../protocol/index.ts'
import { readUpTo } from '../input/read-input.ts'

// Files that pass a signed statement between operators. Each holds the statement in base64url, and contains no secrets.

/** Saves a statement for others to sign. With `fresh`, refuses to overwrite a file. */
export async function saveStatement(
  file: string,
  { bytes }: Statement<unknown>,
  { fresh }: { fresh: boolean },
): Promise<void> {
  await writeFile(file, `${toDocument(bytes)}\n`, { flag: fresh ? 'wx' : 'w' }).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'EEXIST') throw new FleetError('conflict', `${file} already exists; name a different file`)
      throw new FleetError('bad-input', `cannot write ${file}: ${error.message}`, { cause: error })
    },
  )
}

/**
 * Reads and verifies a saved statement. Throws `bad-input` if the file has no statement of this kind, and
 * `unauthorized` if the statement is for another fleet or has a bad signature.
 */
export async function readStatement<T>(
  file: string,
  kind: StatementKind<T>,
  { fleet, what }: { readonly fleet: FleetId; readonly what: string },
): Promise<Statement<T>> {
  // Allow three times the statement's size, because the file is base64 and may have been saved as UTF-16.
  const bytes = await readUpTo(file, 3 * kind.maxBytes).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `cannot read the ${what} in ${file}: ${error.message}`, { cause: error })
  })
  if (bytes === undefined) throw new FleetError('bad-input', `${file} is too large to be a ${what}`)
  try {
    return open(kind, fleet, new Uint8Array(Buffer.from(decodeText(bytes).trim(), 'base64url')))
  } catch (error) {
    if (error instanceof NeedsUpgradeError) throw error
    if (error instanceof FleetError && error.code !== 'unauthorized')
      throw new FleetError('bad-input', `${file} does not contain a ${what} saved with --sign: ${error.message}`)
    throw error
  }
}
