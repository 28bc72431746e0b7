// Shows the page, then connects it to the cluster.
import { createApp } from "vue";
import Root from "./Root.vue";
import { start } from "./state/cluster";
import { finishLogin } from "./state/session";
import "./styles/base.css";
import "./styles/frame.css";
import "./styles/nodes.css";
import "./styles/lists.css";
import "./styles/panel.css";
import "./styles/load.css";
import "./styles/logs.css";
import "./styles/forms.css";

void finishLogin().finally(() => {
  createApp(Root).mount("#app");
  void start();
});
