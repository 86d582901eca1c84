//! Generates the methods of a store that wraps another, from the declaration of [`Store`](super::Store).

/// Declares the trait, and with it the macro `forward_store!`.
macro_rules! forwardable {
    ($($declaration:tt)*) => {
        $($declaration)*
        $crate::interface::forward::declare_forwarding! { $($declaration)* }
    };
}

macro_rules! declare_forwarding {
    (
        $(#[$_trait:meta])*
        pub trait Store: Send + Sync {
            #[$_doc:meta]
            fn is_parallel(&self) -> bool;
            $(
                $(#[$_method:meta])*
                async fn $name:ident(&self $(, $argument:ident: $type:ty)* $(,)?) -> Result<$answer:ty>;
            )*
        }
    ) => {
        /// Expands to every `async` method of [`Store`], with the body `$forward!(self.method(arguments))`. The types
        /// of the arguments and results must be in scope.
        #[macro_export]
        macro_rules! forward_store {
            ($forward:ident) => {$(
                fn $name<'s: 'f, 'f>(
                    &'s self $(, $argument: $type)*
                ) -> std::pin::Pin<Box<dyn Future<Output = Result<$answer>> + Send + 'f>> {
                    Box::pin(async move { $forward!(self.$name($($argument),*)) })
                }
            )*};
        }
    };
}

pub(super) use {declare_forwarding, forwardable};
