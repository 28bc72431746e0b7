//! Embeds the page, if it has been built (`scripts/web.sh shop`).

#[path = "../../orchestrator/dashboard/embed.rs"]
mod embed;

fn main() {
    // `embed_migrations!` does not notice a new file by itself.
    println!("cargo::rerun-if-changed=migrations");
    embed::page("page", "web/dist".as_ref());
}
