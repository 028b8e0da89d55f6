import { readdirSync } from 'node:fs'
import { expect } from 'vitest'
import { stringify } from 'yaml'
import { type Conversion, convertCompose, findComposeFiles } from '../../../../cli/apps/compose/index.ts'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import type { LocalImage } from '../../../../cli/images/build/container/engine.ts'
import { writeFiles } from '../../../support/containers.ts'
import { workspace } from '../../images/build/support.ts'

export interface Options {
  readonly files?: Record<string, string | Buffer>
  readonly shell?: Record<string, string>
  readonly images?: Record<string, Partial<LocalImage>>
}

type Section = Record<string, unknown>

export interface Converted extends Conversion {
  /** The content of each service's deploy file. */
  readonly apps: Record<string, Section & { run: Section }>
  /** The conversion notes, each formatted as `CODE KEY`, such as `dropped web.user`. */
  readonly listed: string[]
  readonly directory: string
}

/** Converts a Compose project, and asserts that `deploy` accepts every generated file without a warning. */
export async function convert(compose: string | undefined, { files, shell = {}, images }: Options = {}) {
  const directory = workspace()
  await writeFiles(directory, { ...(compose !== undefined && { 'compose.yaml': compose }), ...files })
  const findImage = async (name: string) => images?.[name] as LocalImage | undefined
  const found = await findComposeFiles(directory, readdirSync(directory), shell)
  const conversion = await convertCompose(found, { shell, group: undefined, findImage })
  for (const { content } of conversion.services) {
    await writeFiles(directory, { 'deploy.yaml': stringify(content) })
    expect((await readDeployFile(directory)).warnings).toEqual([])
  }
  return {
    ...conversion,
    directory,
    apps: Object.fromEntries(conversion.services.map(({ service, content }) => [service, { run: {}, ...content }])),
    listed: conversion.notes.map(({ code, key }) => `${code} ${key.replace(/^services\./, '')}`),
  } as Converted
}

/** Returns a Compose file with one service, `web`, that has an image and the given YAML lines. */
export const web = (...lines: string[]): string =>
  `services:\n  web:\n${['image: shop', ...lines].map(line => `    ${line}\n`).join('')}`

export const runOf = async (compose: string, options?: Options): Promise<Section> =>
  (await convert(compose, options)).apps.web!.run
