import * as z from 'zod'
import { text } from './text.ts'

/** Settings that only a container has, written as in a Compose file. */
export const containerFields = {
  ports: z.array(text.min(1)).max(64).default([]),
  volumes: z.array(text.min(1)).max(64).default([]),
}
