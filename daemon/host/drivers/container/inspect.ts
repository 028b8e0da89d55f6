import * as z from 'zod'
import { call, type Engine } from './engine.ts'

const healthSchema = z.object({ Log: z.array(z.object({ ExitCode: z.number(), Output: z.string() })).nullish() })
const bindingSchema = z.object({ HostIp: z.string(), HostPort: z.string() })
const addressesSchema = z.object({ IPAddress: z.string().optional(), GlobalIPv6Address: z.string().optional() })

const containerSchema = z.object({
  Id: z.string(),
  Image: z.string(),
  State: z.object({
    Running: z.boolean(),
    Paused: z.boolean().optional(),
    Pid: z.number(),
    Health: healthSchema.nullish(),
  }),
  Mounts: z.array(z.object({ Type: z.string(), Source: z.string().default(''), Destination: z.string() })).nullish(),
  NetworkSettings: addressesSchema.extend({
    /** The published ports, by keys such as `80/tcp`. */
    Ports: z.record(z.string(), z.array(bindingSchema).nullish()).nullish(),
    Networks: z.record(z.string(), addressesSchema).nullish(),
  }),
})

export type ContainerInfo = z.infer<typeof containerSchema>

/** Asks the engine about a container. Returns undefined if there is none of that name. */
export async function inspect(engine: Engine, name: string, signal?: AbortSignal): Promise<ContainerInfo | undefined> {
  const answer = await call(engine, ['container', 'inspect', name], { signal }).catch((error: Error) => {
    if (!/no such (container|object)/i.test(error.message)) throw error
  })
  return answer === undefined ? undefined : containerSchema.parse(JSON.parse(answer.toString())[0])
}
