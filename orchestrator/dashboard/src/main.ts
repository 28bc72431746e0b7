// Shows the page, then connects it to the cluster.
import { createApp } from "vue";
import App from "./App.vue";
import { start } from "./state/cluster";
import "./styles/base.css";
import "./styles/frame.css";
import "./styles/nodes.css";
import "./styles/lists.css";
import "./styles/panel.css";
import "./styles/load.css";
import "./styles/logs.css";
import "./styles/forms.css";

createApp(App).mount("#app");
void start();
