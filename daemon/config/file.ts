import { readFileSync } from 'node:fs'
import { FleetError, settings } from '../../protocol/index.ts'
import type { ConfigSource } from './source.ts'

/** Reads settings from a YAML file. Throws `bad-input` with file and line if it is not a YAML mapping. */
export async function fromFile(path: string): Promise<ConfigSource> {
  // Loaded lazily, so that a daemon without a configuration file starts faster.
  const { parseYaml } = await import('../../protocol/input/yaml.ts')
  const { content, lineOf } = parseYaml(path, read(path))
  if (!settings.isRecord(content)) throw new FleetError('bad-input', `${path}:1: expected settings as "key: value"`)
  return {
    values: content,
    named: false,
    where: (steps, key) => `${path}:${lineOf(key === undefined ? steps : [...steps, key])}`,
  }
}

function read(path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    throw new FleetError('bad-input', `cannot read the configuration ${path}: ${(error as Error).message}`, {
      cause: error,
    })
  }
}
