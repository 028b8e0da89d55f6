import { createReadStream } from 'node:fs'
import { FleetError, settings } from '../../protocol/index.ts'
import type { ConfigSource } from './source.ts'

const MAX_FILE_BYTES = 4 * 1024 * 1024

/** Reads settings from a YAML file. Throws `bad-input` with file and line if it is not a YAML mapping. */
export async function fromFile(path: string): Promise<ConfigSource> {
  // Loaded lazily, so that a daemon without a configuration file starts faster.
  const { parseYaml, tooLarge } = await import('../../protocol/input/yaml.ts')
  const bytes = await read(path)
  if (bytes.byteLength > MAX_FILE_BYTES) throw tooLarge(path, bytes, MAX_FILE_BYTES)
  const { content, lineOf } = parseYaml(path, bytes)
  if (!settings.isRecord(content)) throw new FleetError('bad-input', `${path}:1: expected settings as "key: value"`)
  return {
    values: content,
    named: false,
    where: (steps, key) => `${path}:${lineOf(key === undefined ? steps : [...steps, key])}`,
  }
}

/** Stops just past the limit, since a device or a pipe may never end. */
async function read(path: string): Promise<Buffer> {
  try {
    return Buffer.concat(await createReadStream(path, { end: MAX_FILE_BYTES }).toArray())
  } catch (error) {
    throw new FleetError('bad-input', `cannot read the configuration ${path}: ${(error as Error).message}`, {
      cause: error,
    })
  }
}
