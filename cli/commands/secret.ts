import type { Group } from '../spec.ts'

export const SECRET: Group = { name: 'secret', summary: 'Manage the secrets of a group', commands: [] }
