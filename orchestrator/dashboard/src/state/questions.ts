// The confirmation that comes before every change to the cluster.

import { shallowRef } from "vue";
import { Actions, checkImage, checkReplicas, type Deployment } from "../core/actions";
import { isUnsupported, path } from "../core/api";
import type { RolloutAction } from "../core/canary";
import { imageOfSpec, nodeName, type Node, type Service } from "../core/objects";
import { keptText, type Plan } from "../core/plan";
import { formatRoute } from "../core/route";
import type { Schemas } from "../core/schema";
import { updatePace } from "../core/services";
import { joined, plural } from "../core/words";
import { cluster } from "./cluster";
import { api } from "./settings";

export interface Question {
  title: string;
  text: string;
  /** The label of the button that confirms. */
  label: string;
  input?: { label: string; value: string; kind: "number" | "text"; check: (text: string) => string };
  /** If present, the user can confirm only after it has loaded. */
  plan?: () => Promise<Plan>;
  /** The services that would be down or parted from their data. */
  impact?: (input: string) => Promise<string[]>;
  act: (input: string) => Promise<string[]>;
  /** The notice that follows success. */
  done: (input: string) => string;
}

export const question = shallowRef<Question | null>(null);

const actions = () => new Actions(api.value);

const pace = (spec: Service["Spec"], automation: Service["Automation"]) => (automation?.HasCanary ? "New tasks are tried beside the old ones first." : updatePace(spec.UpdateConfig));

export const ROLLOUT_ACTIONS: Record<RolloutAction, { label: string; text: string; done: string }> = {
  pause: { label: "Pause", text: "No more tasks are replaced. A canary keeps its share, and still goes back if it fails.", done: "Paused" },
  resume: { label: "Resume", text: "It continues where it stopped.", done: "Resumed" },
  promote: { label: "Promote", text: "Ends the trial. The new version replaces the old one and gets all requests.", done: "Promoted" },
  abort: { label: "Abort", text: "The service goes back to the old version.", done: "Aborted" },
};

export function askRollout({ ID, Spec }: Service, action: RolloutAction): void {
  const { label, text, done } = ROLLOUT_ACTIONS[action];
  const what = `the update of ${Spec.Name}`;
  question.value = { title: `${label} ${what}`, text, label, act: () => actions().rollout(ID, action), done: () => `${done} ${what}.` };
}

export function askScale({ ID, Spec, Automation }: Service): void {
  question.value = {
    title: `Scale ${Spec.Name}`,
    text: Automation?.Autoscale ? "This service autoscales. A new number also becomes its minimum." : "New tasks start immediately. Surplus tasks finish their requests, then stop.",
    label: "Scale",
    input: { label: "Replicas", value: String(Spec.Mode.Replicated?.Replicas ?? 1), kind: "number", check: checkReplicas },
    impact: (input) => actions().scaleImpact(ID, Number(input)),
    act: (input) => actions().scale(ID, Number(input)),
    done: (input) => `Scaling ${Spec.Name} to ${Number(input)}.`,
  };
}

export function askImage({ ID, Spec, Automation }: Service): void {
  question.value = {
    title: `Update ${Spec.Name}`,
    text: pace(Spec, Automation),
    label: "Update",
    input: { label: "Image", value: imageOfSpec(Spec), kind: "text", check: checkImage },
    act: (input) => actions().setImage(ID, input.trim()),
    done: (input) => `Updating ${Spec.Name} to ${input.trim()}.`,
  };
}

export function askRestart({ ID, Spec, Automation }: Service): void {
  if (Automation?.Schedule) {
    const text = "Starts a run outside the schedule. A run that is in progress is stopped.";
    question.value = { title: `Run ${Spec.Name} now`, text, label: "Run now", act: () => actions().restart(ID), done: () => `Running ${Spec.Name}.` };
    return;
  }
  question.value = {
    title: `Restart ${Spec.Name}`,
    text: Spec.Mode.ReplicatedJob || Spec.Mode.GlobalJob ? "Runs the job again." : `${pace(Spec, Automation)} The settings stay the same.`,
    label: "Restart",
    act: () => actions().restart(ID),
    done: () => `Restarting ${Spec.Name}.`,
  };
}

export function askRollBack({ ID, Spec, PreviousSpec }: Service): void {
  question.value = {
    title: `Roll back ${Spec.Name}`,
    text: `Restores the settings from before the last change, with the image ${imageOfSpec(PreviousSpec)}.`,
    label: "Roll back",
    plan: async () => {
      // Older managers have no diff, but can still roll back.
      const fields = await api.value.get<Schemas["FieldDiff"][]>(path`services/${ID}/diff`).catch((error) => (isUnsupported(error) ? [] : Promise.reject(error)));
      const Fields = fields.map(({ Path, Old, New }) => ({ Path, Old: New, New: Old }));
      return { summary: "", changes: [{ Action: "update", Kind: "service", Name: Spec.Name, Fields }], warnings: [] };
    },
    act: () => actions().rollBack(ID),
    done: () => `Rolling back ${Spec.Name}.`,
  };
}

export function askRebalance(service?: Service): void {
  const name = service?.Spec.Name ?? "all services";
  const caution = service ? " It is refused if a task would leave its data behind." : "";
  question.value = {
    title: `Rebalance ${name}`,
    text: `Spreads tasks evenly over the nodes, at the pace of an update.${caution}`,
    label: "Rebalance",
    plan: () => actions().planRebalance(service?.ID),
    act: () => actions().rebalance(service?.ID),
    done: () => `Rebalancing ${name}.`,
  };
}

export function askStackRollBack(stack: string, revision: number): void {
  question.value = {
    title: `Roll back ${stack} to revision ${revision}`,
    text: "Deploys that revision again and removes whatever was added since.",
    label: "Roll back",
    plan: () => actions().planStackRollback(stack, revision),
    act: () => actions().rollBackStack(stack, revision),
    done: () => `Rolling back ${stack} to revision ${revision}.`,
  };
}

/** An edit of a stack's stored files. */
interface Edit {
  changesText: boolean;
  /** Fails if someone else has deployed since the edit began. */
  ensureCurrent: () => Promise<unknown>;
  close: () => void;
}

export function askDeploy(deployment: Deployment, fileWarnings: string, edit?: Edit): void {
  question.value = {
    title: `Deploy ${deployment.stack}`,
    text: joined(["This is the plan. Nothing has changed yet.", keptText(deployment.request)], " "),
    label: "Deploy",
    plan: async () => {
      const plan = await actions().planDeploy(deployment);
      if (plan.changes.length === 0 && (edit?.changesText ?? deployment.request.Source)) {
        plan.summary = "Only the file would be stored.";
        plan.changes.push({ Action: "store", Kind: "the file of", Name: deployment.stack });
      }
      return { ...plan, warnings: [fileWarnings, ...plan.warnings].filter(Boolean) };
    },
    act: async () => {
      await edit?.ensureCurrent();
      const warnings = await actions().deploy(deployment);
      edit?.close();
      location.hash = formatRoute({ view: "services", kind: "stack", id: deployment.stack, tab: "" });
      return warnings;
    },
    done: () => `Deploying ${deployment.stack}.`,
  };
}

const AVAILABILITY = {
  drain: { label: "Drain", doing: "Draining", text: "Its tasks move to other nodes, and it gets no new ones. Tasks with local volumes stop and wait for it." },
  pause: { label: "Pause", doing: "Pausing", text: "The node keeps its tasks, but gets no new ones." },
  active: { label: "Activate", doing: "Activating", text: "The node accepts new tasks again. Rebalance afterwards to move running tasks to it." },
};

export function askAvailability(node: Node, availability: keyof typeof AVAILABILITY): void {
  const { label, doing, text } = AVAILABILITY[availability];
  question.value = {
    title: `${label} ${nodeName(node)}`,
    text: availability === "drain" ? `The node has ${plural(cluster().tasksOn(node.ID).size, "task")}. ${text}` : text,
    label,
    impact: () => actions().availabilityImpact(node.ID, availability),
    act: () => actions().setAvailability(node.ID, availability),
    done: () => `${doing} ${nodeName(node)}.`,
  };
}
